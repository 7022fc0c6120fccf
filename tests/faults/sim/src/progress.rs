//! With one faulty member or link, or a planned change of the leader, the clients of the other members see a delay and no error.
//!
//! The runs leave out the cases in which a lost write has no proof: no other message is lost, and no sound member needs a snapshot.

use std::assert_matches;
use std::time::Duration;

use node::NodeResponse;
use proto::etcdserverpb::{InternalRaftRequest, PutRequest};
use rng::Rng;

use crate::{Call, CallResult, Change, Scenario};

const ELECTION: Duration = Duration::from_secs(1);
/// The time between two requests at one member.
const STEP: Duration = Duration::from_millis(40);
const LOAD_TIME: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, Debug)]
enum Event {
    Kill,
    PowerCut,
    Pause,
    Isolation,
    StalledDisk,
    Handover,
    Removal,
    BrokenLink,
}

impl Event {
    const ALL: [Event; 8] = [
        Event::Kill,
        Event::PowerCut,
        Event::Pause,
        Event::Isolation,
        Event::StalledDisk,
        Event::Handover,
        Event::Removal,
        Event::BrokenLink,
    ];

    /// Each request must succeed within this many election timeouts.
    fn timeouts_max(self) -> u32 {
        match self {
            Event::Handover | Event::Removal => 1,
            Event::BrokenLink => 3,
            // An election begins within two, and so does each repetition after a split vote.
            _ => 6,
        }
    }

    /// Whether the clients of the member that the event hits must succeed too.
    fn spares_all_clients(self) -> bool {
        matches!(self, Event::Handover | Event::BrokenLink)
    }

    fn happen(self, scenario: &mut Scenario, member: usize, rng: &mut Rng) {
        let time = Duration::from_millis(rng.between(100, 2 * LOAD_TIME.as_millis() as u64));
        match self {
            Event::Kill => scenario.crash(member, false, time),
            Event::PowerCut => scenario.crash(member, true, time),
            Event::Pause => scenario.pause(member, time),
            Event::Isolation => scenario.isolate(member),
            Event::StalledDisk => scenario.stall_disk(member, time),
            Event::Handover => {
                let follower = scenario.follower();
                scenario.move_leader(follower);
            }
            Event::Removal => {
                let outcome =
                    scenario.change(rng.below_usize(scenario.host_count()), &Change::Remove(scenario.id(member)));
                assert_matches!(outcome, NodeResponse::ConfChanged(Ok(_)), "the removal ends with {outcome:?}");
            }
            Event::BrokenLink => {
                let (leader, follower) = (scenario.leader(), scenario.follower());
                let links = [(leader, follower), (follower, leader)];
                for (from, to) in [&links[..], &links[..1], &links[1..]][rng.below_usize(3)] {
                    scenario.cut(*from, *to);
                }
            }
        }
    }
}

/// Runs one seed and returns a summary. Panics if a request fails or is late, or if a write is not applied exactly once.
pub fn check_progress(seed: u64) -> String {
    let mut rng = Rng::scrambled(seed);
    let event = Event::ALL[seed as usize % Event::ALL.len()];
    let members = [3, 3, 5][rng.below_usize(3)];
    let mut scenario = Scenario::new(members, |options| {
        options.seed = seed;
        options.catch_up_entries = 5000;
        options.pauses_lose_nothing = true;
        options.delay_max = Duration::from_millis(rng.between(2, 20));
        options.refused_connections = rng.permille(700);
    });
    scenario.pass(3 * ELECTION);
    let faulty = if rng.permille(800) { scenario.leader() } else { scenario.follower() };
    let asked = Vec::from_iter((0..members).filter(|member| *member != faulty || event.spares_all_clients()));
    let (began, revision) = (scenario.now(), scenario.revision());
    let mut event_at = Some(began + Duration::from_millis(rng.between(100, 300)));
    let (mut open, mut writes, mut slowest) = (Vec::new(), 0, Duration::ZERO);
    while scenario.now() < began + LOAD_TIME || !open.is_empty() {
        let now = scenario.now();
        for member in asked.iter().filter(|_| now < began + LOAD_TIME) {
            open.extend([(write(&mut scenario, *member), now), (scenario.request_read(*member), now)]);
            writes += 1;
        }
        if event_at.take_if(|at| now >= *at).is_some() {
            // The requests of this step are anywhere on their way.
            scenario.pass(Duration::from_millis(rng.below(STEP.as_millis() as u64)));
            event.happen(&mut scenario, faulty, &mut rng);
        }
        scenario.pass(STEP);
        open.retain(|(call, sent)| {
            let took = scenario.now() - *sent;
            slowest = slowest.max(took);
            match scenario.result(*call) {
                Some(CallResult::Applied(Ok(_)) | CallResult::ReadReady) => false,
                None if took <= event.timeouts_max() * ELECTION => true,
                other => {
                    let term = scenario.status(asked[0]).term;
                    panic!(
                        "{event:?} among {members}: a request has the result {other:?} after {took:?}, in term {term}"
                    )
                }
            }
        });
    }
    assert_eq!(scenario.revision() - revision, writes, "each write makes one revision");
    format!("{event:?} among {members}, {writes} writes, the slowest request took {} ms", slowest.as_millis())
}

fn write(scenario: &mut Scenario, member: usize) -> Call {
    let put = Some(PutRequest { key: "key".into(), ..PutRequest::default() });
    scenario.propose(member, InternalRaftRequest { put, ..InternalRaftRequest::default() })
}
