//! Members with checkers around one store, with a seeded clock, delays and faults.

use super::*;
use crate::{Instance, Status};
use proto::mvccpb::KeyValue;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

const STEP_MS: u64 = 50;
const INTERVAL_MS: u64 = 2000;
const FAILURES: u64 = 3;
const INSTANCES: usize = 12;
const CHECK: &str = r#"{"target":"tcp","interval":"2s","failures":3,"successes":2}"#;

struct Member {
    id: u64,
    checker: Checker,
    catalog: Catalog,
    applied: usize,
    calls: Vec<(u64, Call)>,
    is_running: bool,
    has_checks: bool,
    reaches_services: bool,
}

struct World {
    random: SmallRng,
    now_ms: u64,
    members: Vec<Member>,
    store: BTreeMap<String, KeyValue>,
    log: Vec<(String, Option<KeyValue>)>,
    down: BTreeSet<InstanceId>,
    /// Writes are lost until then.
    elected_ms: u64,
    calls: usize,
    calls_max: usize,
    has_quorum: bool,
    is_paused: bool,
    /// Otherwise connections are refused, by a host or by a firewall.
    is_failure_silent: bool,
    /// How the first instance answers its calls, in turn; empty for no such pattern.
    answers: std::collections::VecDeque<bool>,
}

fn id(number: usize) -> InstanceId {
    InstanceId::new("web", &format!("i{number}")).unwrap()
}

impl World {
    fn new(seed: u64, size: usize, check: &str) -> World {
        let mut random = SmallRng::seed_from_u64(seed);
        let now_ms = random.random_range(1 << 40..1 << 41);
        let member = |id| Member {
            id,
            checker: Checker::new(id, now_ms),
            catalog: Catalog::default(),
            applied: 0,
            calls: Vec::new(),
            is_running: true,
            has_checks: true,
            reaches_services: true,
        };
        let members = (0..size).map(|_| member(random.random())).collect();
        let (store, log, down, answers) = Default::default();
        let mut world = World {
            random,
            now_ms,
            members,
            store,
            log,
            down,
            elected_ms: 0,
            calls: 0,
            calls_max: 2048,
            has_quorum: true,
            is_paused: false,
            is_failure_silent: false,
            answers,
        };
        for number in 0..INSTANCES {
            world.set(id(number).key(), Some(format!(r#"{{"address":"a","port":1,"check":{check}}}"#).into()));
        }
        world.run(1000);
        world
    }

    fn set(&mut self, key: String, value: Option<Vec<u8>>) {
        let (mod_revision, lease) = (self.log.len() as i64 + 1, i64::from(key.ends_with("/heartbeat")));
        let create_revision = self.store.get(&key).map_or(mod_revision, |old| old.create_revision);
        let pair = value.map(|value| KeyValue {
            value: value.into(),
            create_revision,
            mod_revision,
            lease,
            ..KeyValue::default()
        });
        match &pair {
            Some(pair) => self.store.insert(key.clone(), pair.clone()),
            None => self.store.remove(&key),
        };
        self.log.push((key, pair));
    }

    fn status(&self, number: usize) -> Option<Status> {
        let pair = self.store.get(&id(number).key())?;
        Some(Instance::read(&id(number), &pair.value, 0, 0).unwrap().status())
    }

    fn count(&self, status: Status) -> usize {
        (0..INSTANCES).filter(|number| self.status(*number) == Some(status)).count()
    }

    fn restart(&mut self) {
        for member in &mut self.members {
            member.checker = Checker::new(member.id, self.now_ms);
            member.calls.clear();
            member.applied = 0;
        }
    }

    fn run(&mut self, duration_ms: u64) {
        for _ in 0..duration_ms / STEP_MS {
            self.now_ms += STEP_MS;
            for index in 0..self.members.len() {
                if self.members[index].is_running && self.members[index].has_checks {
                    self.step(index);
                    self.exchange(index);
                }
            }
        }
    }

    fn step(&mut self, index: usize) {
        let voters: Vec<u64> = self.members.iter().map(|member| member.id).collect();
        let member = &mut self.members[index];
        member.checker.set_members(&voters, self.has_quorum);
        member.checker.pause_removal(self.is_paused);
        // A member's copy lags at times.
        if member.applied == 0 || self.random.random_ratio(3, 4) {
            for (key, pair) in &self.log[std::mem::replace(&mut member.applied, self.log.len())..] {
                let id = member.catalog.apply(key.as_bytes(), pair.as_ref()).0.unwrap();
                member.checker.update(&id, &member.catalog);
            }
        }
        member.checker.advance(self.now_ms, &member.catalog);
        while let Some(call) = member.checker.next_call(self.calls_max) {
            let hangs = !member.reaches_services || call.id.service().starts_with("hanging");
            let took_ms = if !hangs { self.random.random_range(0..60) } else { call.check.timeout_ms };
            member.calls.push((self.now_ms + took_ms, call));
            self.calls += 1;
        }
        for (_, call) in member.calls.extract_if(.., |(end_ms, _)| *end_ms <= self.now_ms) {
            let is_passing = member.reaches_services && !self.down.contains(&call.id);
            let answer = if call.id == id(0) { self.answers.pop_front() } else { None };
            self.answers.extend(answer);
            let is_passing = answer.unwrap_or(is_passing);
            let (output, is_own_report) = ("é".repeat(200), answer.is_some());
            let is_silent = !is_passing && self.is_failure_silent;
            member.checker.finish(call, Outcome { is_passing, output, is_own_report, is_silent, is_forbidden: false });
        }
        let writes: Vec<Write> = member.checker.writes().map(|(.., write)| write).collect();
        for write in writes {
            let holds =
                |(key, revision): &(String, i64)| self.store.get(key).map_or(0, |pair| pair.mod_revision) == *revision;
            if self.now_ms >= self.elected_ms && write.unchanged.iter().all(holds) {
                self.set(write.key, write.value);
            }
        }
    }

    fn exchange(&mut self, from: usize) {
        if self.now_ms % EXCHANGE_INTERVAL_MS >= STEP_MS {
            return;
        }
        for to in (0..self.members.len()).filter(|to| *to != from) {
            let member = self.members[to].id;
            let request = self.members[from].checker.request(member);
            let reply = match &mut self.members[to] {
                Member { is_running: false, .. } => Reply::Failed,
                Member { has_checks: false, .. } => Reply::NoChecks,
                Member { checker, .. } => Reply::Response(checker.respond(request)),
            };
            self.members[from].checker.take_reply(member, reply);
        }
    }
}

#[test]
fn each_instance_is_called_once_a_round_and_nothing_is_written() {
    for seed in 0..10 {
        let mut world = World::new(seed, 3, CHECK);
        assert_eq!(world.count(Status::Passing), INSTANCES, "seed {seed}");
        let (writes, calls) = (world.log.len(), world.calls);
        world.run(5 * INTERVAL_MS);
        assert_eq!(world.calls - calls, 5 * INSTANCES, "seed {seed}");
        world.members[0].is_running = false;
        world.run(5 * INTERVAL_MS);
        // Only the rounds that had just begun are repeated.
        assert!((10 * INSTANCES..10 * INSTANCES + INSTANCES / 2).contains(&(world.calls - calls)), "seed {seed}");
        assert_eq!(world.log.len(), writes, "seed {seed}");
    }
}

#[test]
fn many_new_instances_are_not_called_all_at_once() {
    let mut world = World::new(1, 1, CHECK);
    for number in INSTANCES..1000 {
        world.set(id(number).key(), Some(format!(r#"{{"address":"a","port":1,"check":{CHECK}}}"#).into()));
    }
    for _ in 0..(1000 + INTERVAL_MS / 4) / STEP_MS {
        let calls = world.calls;
        world.run(STEP_MS);
        assert!(world.calls - calls < 200, "{}", world.calls - calls);
    }
    assert!((0..1000).all(|number| world.status(number) == Some(Status::Passing)));
}

#[test]
fn a_failure_is_written_in_time_although_a_member_ends() {
    for seed in 0..60 {
        let mut world = World::new(seed, 3 + seed as usize % 2 * 2, CHECK);
        world.run(INTERVAL_MS);
        world.down = (0..INSTANCES).map(id).collect();
        let (writes, killed_after_ms) = (world.log.len(), world.random.random_range(0..70) * STEP_MS);
        world.run(killed_after_ms);
        (world.members[0].is_running, world.elected_ms) = (false, world.now_ms + 300);
        world.run((FAILURES - 1) * INTERVAL_MS - 200 - killed_after_ms);
        assert_eq!(world.count(Status::Passing), INSTANCES, "seed {seed}: before the threshold");
        world.run(INTERVAL_MS + 1200);
        assert_eq!(world.count(Status::Critical), INSTANCES, "seed {seed}");
        world.down.clear();
        world.run(2 * INTERVAL_MS + 1000);
        assert_eq!((world.count(Status::Passing), world.log.len() - writes), (INSTANCES, 2 * INSTANCES), "seed {seed}");
    }
}

#[test]
fn a_member_that_is_cut_off_takes_nothing_out_and_hides_no_change() {
    for seed in 0..10 {
        let mut world = World::new(seed, 3, CHECK);
        let writes = world.log.len();
        world.members[0].reaches_services = false;
        world.run(10 * INTERVAL_MS);
        assert_eq!(world.log.len(), writes, "seed {seed}");
        for (down, status) in [(INSTANCES, Status::Critical), (0, Status::Passing)] {
            world.down = (0..down).map(id).collect();
            world.run(5 * INTERVAL_MS);
            assert_eq!(world.count(status), INSTANCES, "seed {seed}");
        }
    }
}

#[test]
fn a_member_decides_alone_only_if_no_other_runs_checks() {
    for (have_checks, are_running, status) in [
        ([true, true], [false, false], Status::Passing),
        ([false, false], [false, false], Status::Passing),
        ([true, false], [true, true], Status::Passing),
        ([false, false], [true, true], Status::Critical),
        ([false, false], [false, true], Status::Critical),
        ([true, false], [false, true], Status::Critical),
    ] {
        for restarts in [false, true] {
            let mut world = World::new(1, 3, CHECK);
            [world.members[1].has_checks, world.members[2].has_checks] = have_checks;
            world.run(INTERVAL_MS);
            [world.members[1].is_running, world.members[2].is_running] = are_running;
            if restarts {
                world.restart();
            }
            world.members[0].reaches_services = false;
            world.run(5 * INTERVAL_MS);
            assert_eq!(world.count(status), INSTANCES, "{have_checks:?} {are_running:?} {restarts}");
        }
    }
}

#[test]
fn a_new_registration_starts_afresh_although_no_member_has_seen_the_deletion() {
    for (check, status) in
        [(r#"{"target":"tcp","interval":"1h"}"#, Status::Passing), (r#"{"target":"ttl:5s"}"#, Status::Pending)]
    {
        let mut world = World::new(1, 3, check);
        world.run(3000);
        for number in 0..INSTANCES {
            world.store.remove(&id(number).key());
            world.set(id(number).key(), Some(format!(r#"{{"address":"a","port":1,"check":{check}}}"#).into()));
        }
        world.run(3000);
        assert_eq!(world.count(status), INSTANCES, "{check}");
    }
}

#[test]
fn a_late_result_does_not_count_for_the_next_registration() {
    let mut world = World::new(1, 1, CHECK);
    let record = r#"{"address":"a","port":1,"check":{"target":"tcp","interval":"1h"}}"#;
    world.members[0].reaches_services = false;
    world.set(id(0).key(), Some(record.into()));
    world.run(500);
    let (_, late) = world.members[0].calls.extract_if(.., |(_, call)| call.id == id(0)).last().unwrap();
    world.set(id(0).key(), None);
    world.set(id(0).key(), Some(record.into()));
    world.run(500);
    world.members[0].checker.finish(late, Outcome { is_passing: true, ..Outcome::default() });
    world.run(500);
    assert_eq!(world.status(0), Some(Status::Pending));
}

#[test]
fn flapping_below_the_threshold_writes_nothing() {
    let mut world = World::new(2, 3, CHECK);
    let writes = world.log.len();
    for _ in 0..6 {
        world.down = (0..INSTANCES).map(id).collect();
        world.run(2 * INTERVAL_MS - 500);
        world.down.clear();
        world.run(INTERVAL_MS + 500);
    }
    assert_eq!(world.log.len(), writes);
}

#[test]
fn the_last_result_is_that_of_the_member_that_has_the_check_now() {
    let mut world = World::new(5, 3, CHECK);
    world.members[0].is_running = false;
    world.run(INTERVAL_MS);
    (world.members[0].is_running, world.down) = (true, (0..INSTANCES).map(id).collect());
    world.run(INTERVAL_MS + 500);
    let read = |number| Instance::read(&id(number), &world.store[&id(number).key()].value, 0, 0).unwrap();
    let instances: Vec<_> = (0..INSTANCES).map(read).collect();
    let request: Request = serde_json::from_slice(&results_request(&instances).unwrap()).unwrap();
    let respond = |member: &mut Member| serde_json::to_vec(&member.checker.respond(request.clone())).unwrap();
    let responses: Vec<_> = world.members.iter_mut().map(respond).collect();
    for shown in with_last_results(&instances, &responses) {
        assert_eq!([shown.status, shown.last_result.unwrap().status], ["passing", "critical"]);
    }
}

#[test]
fn checks_go_on_after_the_clock_is_set_back() {
    let mut world = World::new(3, 1, CHECK);
    (world.now_ms, world.down) = (world.now_ms - 3_600_000, (0..INSTANCES).map(id).collect());
    world.members[0].calls.iter_mut().for_each(|(end_ms, _)| *end_ms = 0);
    world.run(FAILURES * INTERVAL_MS + 500);
    assert_eq!(world.count(Status::Critical), INSTANCES);
}

#[test]
fn heartbeats_decide_a_ttl_check_and_a_long_failure_deregisters() {
    let mut world = World::new(4, 3, r#"{"target":"ttl:5s","deregister_after":"10s"}"#);
    world.run(3500);
    assert_eq!(world.count(Status::Pending), INSTANCES);
    world.run(1700);
    assert_eq!(world.count(Status::Critical), INSTANCES);
    for number in [0].into_iter().chain(3..INSTANCES) {
        world.set(id(number).heartbeat_key(), Some(Vec::new()));
    }
    let paused = Instance::read(&id(1), &world.store[&id(1).key()].value, 0, 0).unwrap();
    world.set(id(1).key(), paused.with_maintenance(Some(String::new())).unwrap().put().value);
    world.run(8000);
    assert_eq!([0, 1, 2].map(|n| world.status(n)), [Status::Passing, Status::Maintenance, Status::Critical].map(Some));
    world.run(3500);
    world.set(id(0).heartbeat_key(), None);
    world.run(300);
    assert_eq!([0, 1, 2].map(|n| world.status(n)), [Some(Status::Critical), Some(Status::Maintenance), None]);
    assert_eq!(world.calls, 0);
}

#[test]
fn a_new_registration_with_the_same_check_keeps_the_count_of_failures() {
    let mut world = World::new(3, 1, CHECK);
    world.down.insert(id(0));
    for _ in 0..=FAILURES {
        let key = id(0).key();
        world.set(key.clone(), Some(world.store[&key].value.to_vec()));
        world.run(INTERVAL_MS);
    }
    assert_eq!(world.status(0), Some(Status::Critical));
}

#[test]
fn only_time_in_which_a_recovery_would_be_seen_counts_towards_removal() {
    fn set_maintenance(world: &mut World, reason: Option<String>) {
        let instance = Instance::read(&id(0), &world.store[&id(0).key()].value, 0, 0).unwrap();
        world.set(id(0).key(), instance.with_maintenance(reason).unwrap().put().value);
    }
    let outages: [fn(&mut World); 6] = [
        |world| {
            world.members.iter_mut().for_each(|member| member.reaches_services = false);
            world.run(60_000);
            world.members.iter_mut().for_each(|member| member.reaches_services = true);
        },
        |world| {
            world.is_paused = true;
            world.run(60_000);
            world.is_paused = false;
        },
        |world| {
            world.has_quorum = false;
            world.run(60_000);
            world.has_quorum = true;
        },
        |world| {
            set_maintenance(world, Some(String::new()));
            world.run(60_000);
            set_maintenance(world, None);
        },
        // All processes are suspended, or the cluster is restored.
        |world| world.now_ms += 60_000,
        |world| {
            world.now_ms += 60_000;
            world.restart();
        },
    ];
    for (number, outage) in outages.into_iter().enumerate() {
        for size in [1, 3] {
            let mut world =
                World::new(number as u64, size, r#"{"target":"tcp","interval":"2s","deregister_after":"15s"}"#);
            world.down.insert(id(0));
            world.run(6000);
            outage(&mut world);
            world.run(14_000);
            let counts = [Status::Critical, Status::Passing].map(|status| world.count(status));
            assert_eq!(counts, [1, INSTANCES - 1], "outage {number} of {size} members");
            world.run(8000);
            assert_eq!(world.status(0), None, "outage {number} of {size} members");
        }
    }
}

#[test]
fn a_blind_checker_removes_nothing_whatever_the_mix_of_checks() {
    for seed in 0..60 {
        let mut world = World::new(seed, 1 + seed as usize % 2 * 2, CHECK);
        let called = world.random.random_range(3..=INSTANCES);
        for number in 0..INSTANCES * 3 {
            let check = if number < called {
                let (secs, failures) = (world.random.random_range(1..12), world.random.random_range(1..4));
                let timeout_ms = secs * world.random.random_range(100..=1000);
                let times = format!(r#""interval":"{secs}s","timeout":"{timeout_ms}ms","deregister_after":"1s""#);
                format!(r#"{{"target":"tcp","failures":{failures},{times}}}"#)
            } else {
                world.set(format!("{}/heartbeat", id(number).key()), Some(Vec::new()));
                r#"{"target":"ttl:1h"}"#.to_owned()
            };
            world.set(id(number).key(), Some(format!(r#"{{"address":"a","port":1,"check":{check}}}"#).into()));
        }
        world.run(12_000);
        world.members.iter_mut().for_each(|member| member.reaches_services = false);
        world.run(130_000);
        assert_eq!(world.count(Status::Critical), called, "seed {seed}");
        // The leases of the others end.
        (1..called).for_each(|number| world.set(id(number).key(), None));
        world.run(40_000);
        assert_eq!(world.status(0), Some(Status::Critical), "seed {seed}");
        // The members catch up from the log, or begin with the newest keys.
        if seed % 3 == 0 {
            world.log.retain(|(key, pair)| world.store.get(key) == pair.as_ref());
        }
        world.restart();
        world.run(40_000);
        assert_eq!(world.status(0), Some(Status::Critical), "seed {seed}, after a restart");
    }
}

#[test]
fn silence_removes_an_instance_only_while_another_of_its_service_is_reached() {
    for seed in 0..20 {
        let mut world = World::new(seed, 1 + seed as usize % 2 * 2, CHECK);
        (0..INSTANCES).for_each(|number| world.set(id(number).key(), None));
        let others = (0..4).map(|number| InstanceId::new("other", &format!("i{number}")).unwrap());
        for (number, instance) in [id(0), id(1)].into_iter().chain(others).enumerate() {
            let (secs, failures) = (world.random.random_range(1..15), world.random.random_range(1..7));
            let times = format!(r#""interval":"{secs}s","timeout":"1s","failures":{failures},"deregister_after":"1s""#);
            let check = if number < 2 { format!(r#"{{"target":"tcp",{times}}}"#) } else { CHECK.to_owned() };
            world.set(instance.key(), Some(format!(r#"{{"address":"a","port":1,"check":{check}}}"#).into()));
        }
        world.run(15_000);
        world.is_failure_silent = true;
        world.down.extend([id(0), id(1)]);
        world.run(180_000);
        world.restart();
        world.run(60_000);
        assert_eq!(world.count(Status::Critical), 2, "seed {seed}");
        world.down.remove(&id(1));
        world.run(180_000);
        assert_eq!([0, 1].map(|number| world.status(number)), [None, Some(Status::Passing)], "seed {seed}");
    }
}

#[test]
fn an_instance_that_answers_unevenly_gets_the_same_states_from_three_members_as_from_one() {
    for pattern in 1..63_u8 {
        let changes = [1, 3].map(|size| {
            let mut world = World::new(1, size, CHECK);
            world.run(INTERVAL_MS);
            world.answers = (0..6).map(|bit| pattern >> bit & 1 == 1).collect();
            let writes = world.log.len();
            world.run(18 * INTERVAL_MS);
            world.log.len() - writes
        });
        assert_eq!(changes[0], changes[1], "{pattern:06b}");
    }
}

#[test]
fn hanging_checks_of_others_delay_no_verdict_for_long() {
    for (services, timeout_secs, delay_ms_max) in [(1, 60, 0), (1, 2, 0), (300, 60, 0), (100, 2, 3 * 4000)] {
        let mut world = World::new(1, 1, CHECK);
        world.calls_max = 64;
        for number in 0..600 {
            let check = format!(r#"{{"target":"tcp","interval":"{timeout_secs}s","timeout":"{timeout_secs}s"}}"#);
            let id = InstanceId::new(&format!("hanging{}", number % services), &format!("i{number}")).unwrap();
            world.set(id.key(), Some(format!(r#"{{"address":"a","port":1,"check":{check}}}"#).into()));
        }
        (1..INSTANCES).for_each(|number| world.set(id(number).key(), None));
        world.run(3000);
        world.down.insert(id(0));
        world.run(FAILURES * INTERVAL_MS + 500 + delay_ms_max);
        assert_eq!(world.status(0), Some(Status::Critical), "{services} services with {timeout_secs} s");
    }
}
