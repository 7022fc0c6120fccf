//! At any speed of the disks, up to several election timeouts for a sync, the cluster commits writes and has few elections.
//!
//! Each run has two phases under load. In the first, only the disks are at fault. In the second, the leader is gone too.

use std::time::Duration;

use node::NodeResponse;
use proto::etcdserverpb::{InternalRaftRequest, PutRequest};
use rng::Rng;

use crate::{Call, CallResult, Scenario};

const ELECTION: Duration = Duration::from_secs(1);
/// Each seed has one of these times for a sync, in milliseconds, or up to a quarter less.
const SYNC_MILLIS: [u64; 7] = [1300, 4000, 700, 2000, 150, 3000, 1000];
/// The time between two writes at one member.
const STEP: Duration = Duration::from_millis(250);
const FIRST_PHASE: Duration = Duration::from_secs(20);
/// Stalls and pauses begin at this distance.
const BURST_PERIOD: Duration = Duration::from_secs(5);
/// A write waits for up to two syncs. If they are longer than this, it may reach its timeout of 7 s.
const HARMLESS_SYNC_MAX: Duration = Duration::from_secs(3);
/// Two votes may be split.
const ELECTIONS_AFTER_LOSS_MAX: u64 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    AllSlow,
    FollowersSlow,
    LeaderSlow,
    /// All disks stall at about the same time, again and again.
    SharedStalls,
    /// All members are paused in the middle of a sync, again and again.
    SharedPauses,
}

impl Fault {
    const ALL: [Fault; 5] =
        [Fault::AllSlow, Fault::FollowersSlow, Fault::LeaderSlow, Fault::SharedStalls, Fault::SharedPauses];

    fn slows(self, is_leader: bool) -> bool {
        match self {
            Fault::AllSlow => true,
            Fault::FollowersSlow => !is_leader,
            Fault::LeaderSlow => is_leader,
            Fault::SharedStalls | Fault::SharedPauses => false,
        }
    }
}

#[derive(Clone, Copy)]
struct Write {
    member: usize,
    call: Call,
}

struct Run {
    scenario: Scenario,
    rng: Rng,
    fault: Fault,
    /// Of a slow sync, a stall or a pause.
    delay: Duration,
    /// Names the run in messages.
    title: String,
}

/// Runs one seed and returns a summary. Panics if the cluster stands still, or has too many elections.
pub fn check_slow_disks(seed: u64) -> String {
    let mut rng = Rng::scrambled(seed);
    let fault = Fault::ALL[seed as usize % Fault::ALL.len()];
    let millis = SYNC_MILLIS[seed as usize % SYNC_MILLIS.len()];
    let delay = Duration::from_millis(rng.between(millis * 3 / 4, millis));
    let members = [3, 3, 5][rng.below_usize(3)];
    let mut scenario = Scenario::new(members, |options| {
        options.seed = seed;
        options.catch_up_entries = 5000;
        options.pauses_lose_nothing = true;
        // An append that overtakes another one is rejected, and raft needs several syncs to recover from that.
        options.links_keep_order = true;
        options.delay_max = Duration::from_millis(rng.between(2, 20));
        options.refused_connections = rng.permille(500);
    });
    scenario.pass(3 * ELECTION);
    let leader = scenario.leader();
    (0..members).filter(|member| fault.slows(*member == leader)).for_each(|member| scenario.slow_disk(member, delay));
    let mut run = Run { scenario, rng, fault, delay, title: format!("{fault:?} for {delay:?} among {members}") };
    run.keep_leader();
    let (elections, gap) = run.replace_leader();
    format!(
        "{}: {elections} elections after the loss of the leader, and a write after {} ms",
        run.title,
        gap.as_millis()
    )
}

impl Run {
    /// Only a leader that alone has a hanging disk may be replaced, and only once.
    fn keep_leader(&mut self) {
        let (term, revision, began) = (self.term(), self.scenario.revision(), self.scenario.now());
        let (mut writes, mut next_burst) = (Vec::new(), began);
        while self.scenario.now() < began + FIRST_PHASE {
            self.repeat_lost(&mut writes);
            writes.extend(self.write_everywhere());
            if self.scenario.now() >= next_burst {
                next_burst += BURST_PERIOD;
                self.burst();
            }
            self.scenario.pass(STEP);
        }
        self.scenario.until("all writes are answered", |it| writes.iter().all(|write| it.result(write.call).is_some()));
        let (elections, title) = (self.term() - term, &self.title);
        let is_alone_slow = self.fault == Fault::LeaderSlow;
        let elections_min = u64::from(is_alone_slow && self.delay > ELECTION * 3 / 2);
        let elections_max = u64::from(is_alone_slow && self.delay > ELECTION);
        assert!((elections_min..=elections_max).contains(&elections), "{title}: {elections} elections");
        let failed = writes.iter().filter(|write| !self.has_succeeded(write)).count();
        assert!(failed == 0 || self.delay > HARMLESS_SYNC_MAX, "{title}: {failed} of {} writes fail", writes.len());
        self.scenario.pass(2 * self.delay);
        assert_eq!(self.scenario.revision() - revision, writes.len() as i64, "{title}: each write makes one revision");
    }

    fn burst(&mut self) {
        for member in 0..self.scenario.host_count() {
            match self.fault {
                Fault::SharedStalls => {
                    self.scenario.stall_disk(member, self.delay + Duration::from_millis(self.rng.below(50)));
                }
                Fault::SharedPauses => self.scenario.pause(member, self.delay),
                Fault::AllSlow | Fault::FollowersSlow | Fault::LeaderSlow => {}
            }
        }
    }

    /// Returns the number of elections, and the time until a new write is committed.
    fn replace_leader(&mut self) -> (u64, Duration) {
        self.write_for(Duration::from_millis(500) + self.delay);
        let (leader, term) = (self.scenario.leader(), self.term());
        self.scenario.crash(leader, self.rng.permille(500), Duration::from_hours(1));
        // The syncs in progress take two delays, each election two, and the first commit two.
        let election_time = 3 * ELECTION + 2 * self.delay;
        let gap_max = 4 * self.delay + ELECTIONS_AFTER_LOSS_MAX as u32 * election_time;
        let (began, mut writes) = (self.scenario.now(), Vec::new());
        while !writes.iter().any(|write| self.has_succeeded(write)) {
            let elections = self.term() - term;
            assert!(self.scenario.now() < began + gap_max, "{}: no write after {elections} elections", self.title);
            writes.extend(self.write_everywhere());
            self.scenario.pass(STEP);
        }
        let gap = self.scenario.now() - began;
        self.write_for(election_time);
        let elections = self.term() - term;
        assert!(elections <= ELECTIONS_AFTER_LOSS_MAX, "{}: {elections} elections for one lost leader", self.title);
        (elections, gap)
    }

    fn write_for(&mut self, time: Duration) {
        let end = self.scenario.now() + time;
        while self.scenario.now() < end {
            self.write_everywhere();
            self.scenario.pass(STEP);
        }
    }

    fn write_everywhere(&mut self) -> Vec<Write> {
        let members = Vec::from_iter(self.running().filter(|member| !self.scenario.is_paused(*member)));
        members.into_iter().map(|member| self.write(member)).collect()
    }

    fn write(&mut self, member: usize) -> Write {
        let put = Some(PutRequest { key: "key".into(), ..PutRequest::default() });
        Write {
            member,
            call: self.scenario.propose(member, InternalRaftRequest { put, ..InternalRaftRequest::default() }),
        }
    }

    /// As the server does, without telling its client.
    fn repeat_lost(&mut self, writes: &mut [Write]) {
        for write in writes {
            if self.scenario.result(write.call) == Some(&CallResult::Node(NodeResponse::Lost)) {
                *write = self.write(write.member);
            }
        }
    }

    fn has_succeeded(&self, write: &Write) -> bool {
        matches!(self.scenario.result(write.call), Some(CallResult::Applied(Ok(_))))
    }

    fn running(&self) -> impl Iterator<Item = usize> {
        (0..self.scenario.host_count()).filter(|member| self.scenario.running(*member))
    }

    fn term(&self) -> u64 {
        self.running().map(|member| self.scenario.status(member).term).max().expect("a majority runs")
    }
}
