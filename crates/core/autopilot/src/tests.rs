use std::collections::BTreeMap;
use std::time::Duration;

use proto::etcdserverpb::Member;
use proto::quoratepb::{MemberLinks, MemberReport};

use crate::Step::{LiftNoSpace, MoveLeader, Promote, Remove};
use crate::comparison::Standing::{Disputed, Outvoted, Trusted};
use crate::comparison::{Compared, Comparison};
use crate::stored::{self, Stored};
use crate::{Autopilot, Contact, Inputs, Options, RaftView, Step};

/// Members m1, m2 and so on, each with an autopilot of its own. m1 leads, and the size is the number of voters.
#[derive(Default)]
struct Cluster {
    options: Options,
    stored: Stored,
    members: Vec<Member>,
    pilots: BTreeMap<u64, Autopilot>,
    reports: BTreeMap<u64, MemberReport>,
    contacts: BTreeMap<u64, Contact>,
    sync_us: BTreeMap<u64, u64>,
    down: Vec<u64>,
    behind: Vec<u64>,
    /// They answer heartbeats, but no request to their peer URLs.
    unreachable: Vec<u64>,
    /// They answer requests, but no heartbeats.
    unheard: Vec<u64>,
    etcd: Vec<u64>,
    no_space: Vec<u64>,
    is_disputed: bool,
    /// Whether steps have no effect.
    drops_steps: bool,
    leader: u64,
    secs: u64,
}

impl Cluster {
    fn new(voters: u64, learners: u64) -> Cluster {
        let ids = 1..=voters + learners;
        let member = |id| Member { id, name: format!("m{id}"), is_learner: id > voters, ..Member::default() };
        Cluster {
            options: Options { is_enabled: true, dead_after: Duration::from_secs(30), ..Options::default() },
            stored: Stored { size: Some(voters as usize), ..Stored::default() },
            members: ids.clone().map(member).collect(),
            reports: ids.map(|id| (id, MemberReport { id, priority: 1, ..MemberReport::default() })).collect(),
            leader: 1,
            ..Cluster::default()
        }
    }

    fn report(&mut self, id: u64) -> &mut MemberReport {
        self.reports.get_mut(&id).unwrap()
    }

    /// The steps of this many seconds, each with its second.
    fn run(&mut self, secs: u64) -> Vec<(u64, Step)> {
        (0..secs).filter_map(|second| Some((second, self.round()?))).collect()
    }

    fn round(&mut self) -> Option<Step> {
        self.secs += 1;
        let (now, mut reports) = (Duration::from_secs(self.secs), BTreeMap::new());
        for (id, report) in self.reports.iter_mut().filter(|(id, _)| !self.down.contains(id)) {
            report.syncs += 1;
            report.syncs_us += self.sync_us.get(id).unwrap_or(&2000);
            report.handover_wait_ms = self.pilots.entry(*id).or_default().handover_wait(now).as_millis() as u64;
            report.status = self.pilots[id].status(1, *id, now).cloned();
            reports.insert(*id, (!self.etcd.contains(id)).then(|| report.clone()));
            let matched = if self.behind.contains(id) { 0 } else { self.secs };
            if !self.unheard.contains(id) {
                self.contacts.insert(*id, Contact { heard_at: Some(now), matched });
            }
        }
        reports.retain(|id, _| !self.unreachable.contains(id));
        let inputs = Inputs { stored: Ok(self.stored.clone()), reports, no_space: self.no_space.clone() };
        let mut steps = Vec::new();
        for (own, pilot) in self.pilots.iter_mut().filter(|(id, _)| !self.etcd.contains(id)) {
            let raft = RaftView {
                now,
                own: *own,
                leader: self.leader,
                term: 1,
                committed: self.secs,
                election_timeout: Duration::from_millis(900),
                members: &self.members,
                contacts: self.contacts.clone(),
                is_changing: false,
                is_disputed: self.is_disputed,
            };
            steps.extend(pilot.round(&self.options, &raft, &inputs).map(|decision| decision.step));
        }
        assert!(steps.len() <= 1, "{steps:?}");
        match *steps.first()? {
            _ if self.drops_steps => {}
            Promote(id) => self.members.iter_mut().for_each(|member| member.is_learner &= member.id != id),
            Remove(id) => self.members.retain(|member| member.id != id),
            MoveLeader(id) => self.leader = id,
            LiftNoSpace(_) => self.no_space.clear(),
        }
        steps.pop()
    }

    fn notes(&self) -> String {
        self.pilots[&self.leader].status(1, self.leader, Duration::from_secs(self.secs)).unwrap().notes.join(" ")
    }
}

#[test]
fn a_spare_is_promoted_before_a_dead_voter_is_removed() {
    let mut cluster = Cluster::new(3, 1);
    assert_eq!(cluster.run(100), []);
    cluster.down = vec![2];
    assert_eq!(cluster.run(10), []);
    assert_eq!(cluster.notes(), "m2 has been silent for 10s. m4 will replace it in 20s. Keeps m4 as a spare.");
    assert_eq!(cluster.run(100), [(19, Promote(4)), (20, Remove(2))]);
}

#[test]
fn the_place_of_a_removed_voter_is_held_for_a_while() {
    let after_removal = || {
        let mut cluster = Cluster::new(3, 1);
        assert_eq!(cluster.run(20), []);
        cluster.members.retain(|member| member.id != 2);
        assert_eq!(cluster.run(3), []);
        cluster
    };
    let mut cluster = after_removal();
    assert!(
        cluster.notes().starts_with("Will promote m4 in 8s, unless the removed voter returns"),
        "{}",
        cluster.notes()
    );
    assert_eq!(cluster.run(100), [(7, Promote(4))]);
    let mut cluster = after_removal();
    cluster.members.push(Member { id: 5, name: "m2".into(), ..Member::default() });
    cluster.reports.insert(5, MemberReport { id: 5, priority: 1, ..MemberReport::default() });
    assert_eq!(cluster.run(100), []);
}

#[test]
fn a_learner_that_appears_with_the_removal_waits_unless_it_has_the_address_of_the_voter() {
    for (url, wait_secs) in [("http://voter", 0), ("http://spare", 10)] {
        let mut cluster = Cluster::new(3, 1);
        cluster.options.stable_after = Duration::ZERO;
        let learner = cluster.members.pop().unwrap();
        cluster.members[1].peer_urls = vec!["http://voter".into()];
        assert_eq!(cluster.run(20), []);
        cluster.members[1] = Member { peer_urls: vec![url.into()], ..learner };
        assert_eq!(cluster.run(100), [(wait_secs, Promote(4))]);
    }
}

#[test]
fn no_place_is_held_against_a_later_learner_or_while_a_dead_voter_counts() {
    let mut cluster = Cluster::new(3, 1);
    cluster.options.stable_after = Duration::ZERO;
    let learner = cluster.members.pop().unwrap();
    assert_eq!(cluster.run(20), []);
    cluster.members.remove(1);
    assert_eq!(cluster.run(1), []);
    cluster.members.push(learner);
    assert_eq!(cluster.run(100), [(0, Promote(4))]);
    let mut cluster = Cluster::new(5, 2);
    assert_eq!(cluster.run(20), []);
    cluster.down = vec![2, 3];
    assert_eq!(cluster.run(100), [(29, Promote(7)), (30, Remove(3)), (31, Promote(6)), (32, Remove(2))]);
}

#[test]
fn a_dead_voter_stays_without_a_ready_spare_a_majority_or_permission() {
    type Change = fn(&mut Cluster);
    let cases: [(Change, &str); 8] = [
        (|cluster| cluster.unreachable = vec![4], "m4 does not answer at its peer URL"),
        (|cluster| cluster.behind = vec![4], "no replacement is ready"),
        (|cluster| cluster.report(4).stopping = true, "no replacement is ready"),
        (|cluster| cluster.options.permanent_learners = vec!["m4".into()], "no replacement is ready"),
        (|cluster| cluster.behind = vec![3], "no majority"),
        (|cluster| cluster.stored.is_paused = true, "resume`. Afterwards: Promotes m4"),
        (|cluster| cluster.is_disputed = true, "lists of members differ"),
        (|cluster| cluster.options.is_enabled = false, ""),
    ];
    for (change, note) in cases {
        let mut cluster = Cluster { down: vec![2], ..Cluster::new(3, 1) };
        change(&mut cluster);
        assert_eq!(cluster.run(100), [], "{note}");
        assert!(cluster.notes().contains(note), "{}", cluster.notes());
    }
}

#[test]
fn without_a_size_only_learners_change() {
    let mut cluster = Cluster { down: vec![2, 5], stored: Stored::default(), ..Cluster::new(3, 2) };
    assert_eq!(cluster.run(100), [(10, Promote(4)), (30, Remove(5))]);
    assert!(cluster.notes().contains("It stays, since no size is set"), "{}", cluster.notes());
}

#[test]
fn rounds_are_needed_only_for_the_autopilot_or_a_priority() {
    assert!(!Options::default().wants_rounds());
    assert!(Options { is_enabled: true, ..Options::default() }.wants_rounds());
    assert!(Options { priority: Some(0), ..Options::default() }.wants_rounds());
}

#[test]
fn a_removed_member_is_forgotten() {
    let mut cluster = Cluster::new(3, 1);
    cluster.report(4).priority = 0;
    cluster.run(1);
    assert_eq!(cluster.pilots[&1].priority(4), 0);
    cluster.down = vec![4];
    assert_eq!(cluster.run(100).last().map(|(_, step)| *step), Some(Remove(4)));
    assert_eq!(cluster.pilots[&1].priority(4), cluster.pilots[&1].priority(99));
}

#[test]
fn a_leader_that_was_paused_counts_anew() {
    let mut cluster = Cluster::new(3, 1);
    cluster.run(20);
    (cluster.secs, cluster.down) = (1000, vec![4]);
    assert_eq!(cluster.run(100), [(30, Remove(4))]);
}

#[test]
fn surplus_voters_go_by_health_and_then_by_number() {
    let mut cluster = Cluster { behind: vec![2], ..Cluster::new(10, 0) };
    cluster.stored.resize(7, (1..=10).collect());
    assert_eq!(cluster.run(100), [(30, Remove(2)), (31, Remove(10)), (32, Remove(9))]);
}

#[test]
fn of_two_voters_without_a_link_one_goes_first() {
    let mut cluster = Cluster::new(5, 0);
    cluster.report(2).links = Some(MemberLinks { connected: vec![1, 4, 5] });
    cluster.stored.resize(3, (1..=5).collect());
    assert_eq!(cluster.run(100), [(30, Remove(3)), (31, Remove(5))]);
}

#[test]
fn a_leader_without_autopilot_says_that_it_replaces_nobody() {
    let mut cluster = Cluster { down: vec![2], ..Cluster::new(3, 1) };
    cluster.options.is_enabled = false;
    assert_eq!(cluster.run(100), []);
    assert!(cluster.notes().contains("the leader runs without --autopilot"), "{}", cluster.notes());
}

#[test]
fn a_living_voter_goes_only_if_an_operator_has_asked_these_very_voters_to_shrink() {
    for shrinks_from in [vec![], vec![11, 12, 13, 14], vec![1, 2, 3]] {
        let mut cluster = Cluster { behind: vec![2], ..Cluster::new(4, 0) };
        cluster.stored = Stored { size: Some(1), shrinks_from, ..Stored::default() };
        assert_eq!(cluster.run(100), []);
        assert!(cluster.notes().contains("`etcdctl autopilot set-size 1` allows that"), "{}", cluster.notes());
        cluster.down = vec![2];
        assert_eq!(cluster.run(100), [(29, Remove(2))]);
    }
}

#[test]
fn a_step_without_effect_slows_down_and_stops_until_a_pause() {
    type Change = fn(&mut Cluster);
    let cases: [(Change, [u64; 5]); 3] = [
        (|cluster| cluster.stored.size = Some(4), [10, 12, 16, 24, 40]),
        (|cluster| cluster.report(3).priority = 9, [10, 70, 130, 190, 250]),
        (|cluster| (cluster.no_space, cluster.options.lifts_no_space) = (vec![2], true), [0, 2, 6, 14, 30]),
    ];
    for (change, seconds) in cases {
        let mut cluster = Cluster { drops_steps: true, ..Cluster::new(3, 1) };
        (1..=4).for_each(|id| cluster.report(id).has_room = true);
        change(&mut cluster);
        assert_eq!(Vec::from_iter(cluster.run(3000).into_iter().map(|(second, _)| second)), seconds);
        assert!(cluster.notes().contains("Has stopped this step after 5 attempts"), "{}", cluster.notes());
        assert_eq!(cluster.pilots[&1].stopped_steps().len(), 1);
        cluster.stored.is_paused = true;
        cluster.run(1);
        cluster.stored.is_paused = false;
        assert_eq!(cluster.run(1).len(), 1);
    }
}

#[test]
fn only_a_list_that_differs_from_a_majority_s_is_outvoted() {
    let list = |voters, learners| Cluster::new(voters, learners).members;
    let differs = |voters, learners| Compared::Differs(list(voters, learners));
    let standing = |own: Vec<Member>, results: Vec<(u64, Compared)>| Comparison::default().update(1, &own, results);
    assert_eq!(standing(list(3, 0), vec![]), Trusted);
    assert_eq!(standing(list(3, 0), vec![(2, Compared::Equal), (3, differs(3, 1))]), Trusted);
    assert_eq!(standing(list(3, 0), vec![(3, differs(3, 1))]), Disputed);
    assert_eq!(standing(list(3, 0), vec![(2, differs(3, 2)), (3, differs(3, 1))]), Disputed);
    assert_eq!(standing(list(3, 0), vec![(2, differs(3, 1)), (3, differs(3, 1))]), Outvoted);
    let forced = Compared::Differs(list(3, 0).split_off(2));
    assert_eq!(standing(list(3, 0), vec![(2, Compared::Equal), (3, forced)]), Trusted);
    // The voters that only this member knows give it a majority of its own, which is the danger.
    let split = vec![(2, differs(3, 0)), (3, differs(3, 0)), (4, Compared::Equal), (5, Compared::Equal)];
    assert_eq!(standing(list(5, 0), split.clone()), Outvoted);

    let mut comparison = Comparison::default();
    let own = list(3, 1);
    comparison.update(1, &own, split);
    assert_eq!(comparison.update(1, &own, []), Outvoted, "a partition must change nothing");
    assert_eq!(comparison.update(1, &own, [(2, differs(3, 2))]), Outvoted);
    assert_eq!(comparison.update(1, &own, [(2, Compared::Equal)]), Trusted);
    let text = "this member has the members [m1, m2, m3, m4 (learner)], but m3 has [m1, m2, m3]";
    assert_eq!(comparison.describe(&own).as_deref(), Some(text));
}

#[test]
fn a_slow_disk_outranks_priority_and_handovers_are_a_minute_apart() {
    let mut cluster = Cluster::new(3, 0);
    cluster.report(3).priority = 9;
    assert_eq!(cluster.run(100), [(10, MoveLeader(3))]);
    cluster.sync_us.insert(3, 20_000);
    assert_eq!(cluster.run(20), [(7, MoveLeader(1))]);
    assert_eq!(cluster.notes(), "m3 has a higher priority, but its disk is slow.");
    cluster.sync_us.clear();
    assert_eq!(cluster.run(200), [(47, MoveLeader(3))]);
    // Neither a short stall nor disks that are all slow move it.
    cluster.sync_us.insert(3, 900_000);
    assert_eq!(cluster.run(5), []);
    cluster.sync_us.clear();
    assert_eq!(cluster.run(20), []);
    cluster.sync_us.extend([1, 2, 3].map(|id| (id, 900_000)));
    assert_eq!(cluster.run(100), []);
}

#[test]
fn an_arbiter_leads_only_until_another_voter_has_caught_up() {
    let mut cluster = Cluster { down: vec![2], behind: vec![3], ..Cluster::new(3, 0) };
    cluster.report(1).priority = 0;
    assert_eq!(cluster.run(3), []);
    cluster.behind.clear();
    cluster.sync_us.insert(3, 900_000);
    assert_eq!(cluster.run(200), [(0, MoveLeader(3))]);
}

#[test]
fn one_member_takes_the_leadership_from_etcd() {
    assert_eq!(Cluster { etcd: vec![1], ..Cluster::new(3, 0) }.run(200), [(10, MoveLeader(2))]);
    assert_eq!(Cluster { etcd: vec![1], options: Options::default(), ..Cluster::new(3, 0) }.run(200), []);
}

#[test]
fn no_space_is_lifted_only_on_request_and_with_evidence() {
    let mut cluster = Cluster { no_space: vec![2], ..Cluster::new(3, 0) };
    (1..=3).for_each(|id| cluster.report(id).has_room = true);
    assert_eq!(cluster.run(3), []);
    (cluster.options.lifts_no_space, cluster.down) = (true, vec![2]);
    assert_eq!(cluster.run(3), []);
    (cluster.report(3).has_room, cluster.down) = (false, vec![]);
    assert_eq!(cluster.run(3), []);
    cluster.report(3).has_room = true;
    assert_eq!(cluster.run(3), [(0, LiftNoSpace(2))]);
}

#[test]
fn a_handover_does_not_restart_the_wait_for_a_removal() {
    let mut cluster = Cluster { down: vec![2], ..Cluster::new(3, 1) };
    cluster.report(4).priority = 9;
    assert_eq!(cluster.run(100), [(30, Promote(4)), (31, MoveLeader(4)), (32, Remove(2))]);

    let mut cluster = Cluster { down: vec![2], ..Cluster::new(3, 1) };
    cluster.run(20);
    cluster.leader = 3;
    assert_eq!(cluster.run(100), [(11, Promote(4)), (12, Remove(2))], "the count that it takes over is one round old");
}

#[test]
fn a_new_leader_takes_over_no_silence_that_it_has_not_shared() {
    let mut cluster = Cluster::new(3, 1);
    cluster.run(1);
    cluster.unheard = vec![2];
    cluster.run(25);
    (cluster.leader, cluster.down) = (3, vec![2]);
    assert_eq!(cluster.run(100), [(30, Promote(4)), (31, Remove(2))]);
}

#[test]
fn a_spare_that_replaces_an_arbiter_comes_with_a_warning() {
    let mut cluster = Cluster::new(3, 1);
    cluster.report(3).priority = 0;
    cluster.run(1);
    cluster.down = vec![3];
    cluster.run(10);
    assert!(
        cluster.notes().contains("m3 has the priority 0. If it breaks ties at a third site"),
        "{}",
        cluster.notes()
    );
}

#[test]
fn a_dead_voter_stays_while_the_rest_is_no_linked_majority() {
    let mut cluster = Cluster { down: vec![6], ..Cluster::new(6, 0) };
    cluster.stored.size = Some(5);
    (2..=5).for_each(|id| cluster.report(id).links = Some(MemberLinks { connected: vec![1] }));
    assert_eq!(cluster.run(100), []);
    assert!(cluster.notes().contains("m6 cannot be removed"), "{}", cluster.notes());
}

#[test]
fn a_voter_that_other_members_reach_is_not_dead() {
    let mut cluster = Cluster::new(3, 1);
    cluster.down = vec![2];
    cluster.report(1).links = Some(MemberLinks { connected: vec![3, 4] });
    cluster.report(3).links = Some(MemberLinks { connected: vec![1, 2, 4] });
    assert_eq!(cluster.run(100), []);
    // With a connection to the leader too, it must hang.
    cluster.report(1).links = Some(MemberLinks { connected: vec![2, 3, 4] });
    assert_eq!(cluster.run(100), [(29, Promote(4)), (30, Remove(2))]);
}

#[test]
fn a_voter_that_lacks_a_link_does_not_get_the_leadership() {
    let mut cluster = Cluster::new(3, 0);
    cluster.report(3).priority = 9;
    cluster.report(3).links = Some(MemberLinks { connected: vec![1] });
    assert_eq!(cluster.run(100), []);
    cluster.report(3).links = Some(MemberLinks { connected: vec![1, 2] });
    assert_eq!(cluster.run(100), [(0, MoveLeader(3))]);
}

#[test]
fn a_size_is_never_guessed() {
    assert_eq!(stored::parse_size("5\r\n"), Ok(5));
    assert!(["", "0", "+2", "-1", "3.0", "three", "100"].iter().all(|text| stored::parse_size(text).is_err()));
}
