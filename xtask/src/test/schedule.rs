//! Decides which suite starts next. It reads no clock and starts nothing itself.
//!
//! Builds come first, then the longest suites, so that no long one is left to run alone at the end. Suites that need
//! the machine for themselves come last.

use super::suite::{Form, Load, Need, Suite};
use std::cmp::Reverse;

/// What the machine can run at a time.
#[derive(Clone, Copy)]
pub enum Capacity {
    Cores(usize),
    /// Without network namespaces, the ports of two suites would collide.
    OneAtATime,
}

pub struct Job {
    name: &'static str,
    secs: u64,
    load: Load,
    is_build: bool,
    locks_cargo: bool,
    /// The builds that must have passed.
    after: Vec<&'static str>,
}

impl Job {
    pub fn of(suite: &Suite, form: &Form) -> Job {
        let needs = suite.needs_of(form);
        let build = |need: &Need| if let Need::Built(build) = need { Some(build.row()) } else { None };
        Job {
            name: suite.name,
            secs: form.secs,
            load: form.load,
            is_build: suite.is_build(),
            locks_cargo: needs.contains(&Need::CargoLock),
            after: needs.iter().filter_map(build).collect(),
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    Start(&'static str),
    /// The suite can't run, because this build has not passed.
    GiveUp {
        name: &'static str,
        build: &'static str,
    },
    /// Wait for a suite to end, and call [`Schedule::finish`].
    Wait,
    Done,
}

pub struct Schedule {
    capacity: Capacity,
    /// In the order of preference.
    waiting: Vec<Job>,
    running: Vec<Job>,
    passed: Vec<&'static str>,
}

impl Schedule {
    pub fn new(mut jobs: Vec<Job>, capacity: Capacity) -> Schedule {
        // Among the builds the debug build comes first, which is the one in the foreground.
        let is_background_build = |job: &Job| job.is_build && job.load == Load::Background;
        jobs.sort_by_key(|job| (job.load == Load::Alone, !job.is_build, is_background_build(job), Reverse(job.secs)));
        Schedule { capacity, waiting: jobs, running: Vec::new(), passed: Vec::new() }
    }

    pub fn next_step(&mut self) -> Step {
        let lost_build = |job: &Job| job.after.iter().copied().find(|build| self.is_lost(build));
        let hopeless = self.waiting.iter().enumerate().find_map(|(index, job)| Some((index, lost_build(job)?)));
        if let Some((index, build)) = hopeless {
            return Step::GiveUp { name: self.waiting.remove(index).name, build };
        }
        let is_ready = |job: &Job| job.after.iter().all(|build| self.passed.contains(build));
        if let Some(index) = self.waiting.iter().position(|job| is_ready(job) && self.has_room_for(job)) {
            let job = self.waiting.remove(index);
            let name = job.name;
            self.running.push(job);
            return Step::Start(name);
        }
        if !self.running.is_empty() {
            return Step::Wait;
        }
        assert!(self.waiting.is_empty(), "builds wait for each other");
        Step::Done
    }

    pub fn finish(&mut self, name: &'static str, has_passed: bool) {
        self.running.retain(|job| job.name != name);
        if has_passed {
            self.passed.push(name);
        }
    }

    fn is_lost(&self, build: &'static str) -> bool {
        !self.passed.contains(&build) && self.waiting.iter().chain(&self.running).all(|job| job.name != build)
    }

    fn has_room_for(&self, job: &Job) -> bool {
        let Capacity::Cores(cores) = self.capacity else { return self.running.is_empty() };
        if self.running.iter().any(|other| other.load == Load::Alone || (other.locks_cargo && job.locks_cargo)) {
            return false;
        }
        // Cargo's lock can't be shared, and a suite in the background may hold it for long.
        if job.locks_cargo && !job.is_build && self.waiting.iter().any(|other| other.is_build && other.locks_cargo) {
            return false;
        }
        match job.load {
            Load::Alone => self.running.is_empty(),
            // Others wait for a build, so it never waits for a place.
            Load::Background if job.is_build => true,
            Load::Background => self.running.iter().filter(|other| other.load == Load::Background).count() < cores,
            Load::Percent(percent) => {
                let share = |other: &Job| if let Load::Percent(percent) = other.load { percent } else { 0 };
                // A build shares only with builds: a long suite that uses little would keep it waiting, and all that need it.
                let taken: usize = self.running.iter().filter(|other| other.is_build || !job.is_build).map(share).sum();
                taken == 0 || taken + percent <= 100 * cores
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Load::{Alone, Background, Percent};
    use super::*;

    fn job(name: &'static str, secs: u64, load: Load) -> Job {
        Job { name, secs, load, is_build: false, locks_cargo: false, after: Vec::new() }
    }

    fn on_two_cores(jobs: Vec<Job>) -> Schedule {
        Schedule::new(jobs, Capacity::Cores(2))
    }

    /// Lets these suites pass, and returns those that start then.
    fn starts_after(schedule: &mut Schedule, ended: &[&'static str]) -> Vec<&'static str> {
        ended.iter().for_each(|name| schedule.finish(name, true));
        std::iter::from_fn(|| if let Step::Start(name) = schedule.next_step() { Some(name) } else { None }).collect()
    }

    #[test]
    fn no_suite_takes_the_lock_from_a_build_that_waits() {
        let release = Job { is_build: true, ..job("release", 9, Percent(120)) };
        let debug = Job { is_build: true, locks_cargo: true, ..job("debug", 7, Percent(200)) };
        let mut schedule =
            on_two_cores(vec![release, debug, Job { locks_cargo: true, ..job("clippy", 5, Background) }]);
        assert_eq!(starts_after(&mut schedule, &[]), ["release"]);
        assert_eq!(starts_after(&mut schedule, &["release"]), ["debug"]);
        assert_eq!(starts_after(&mut schedule, &["debug"]), ["clippy"]);
    }

    #[test]
    fn the_longest_start_first_and_small_ones_fill_the_rest() {
        let jobs = vec![job("small", 1, Percent(50)), job("middle", 5, Percent(100)), job("long", 9, Percent(150))];
        let mut schedule = on_two_cores(jobs);
        assert_eq!(starts_after(&mut schedule, &[]), ["long", "small"]);
        assert!(starts_after(&mut schedule, &["small"]).is_empty());
        assert_eq!(starts_after(&mut schedule, &["long"]), ["middle"]);
        assert_eq!(schedule.next_step(), Step::Wait);
        schedule.finish("middle", false);
        assert_eq!(schedule.next_step(), Step::Done);
    }

    #[test]
    fn a_suite_larger_than_the_machine_still_runs() {
        let mut schedule = on_two_cores(vec![job("large", 2, Percent(400)), job("small", 1, Percent(10))]);
        assert_eq!(starts_after(&mut schedule, &[]), ["large"]);
    }

    #[test]
    fn background_work_takes_no_share_and_one_place_for_each_core() {
        let background = [("a", 4), ("b", 3), ("c", 2)].map(|(name, secs)| job(name, secs, Background));
        let mut schedule = on_two_cores(background.into_iter().chain([job("busy", 1, Percent(200))]).collect());
        assert_eq!(starts_after(&mut schedule, &[]), ["a", "b", "busy"]);
        assert_eq!(starts_after(&mut schedule, &["b"]), ["c"]);
    }

    #[test]
    fn measurements_run_last_and_alone() {
        let mut schedule = on_two_cores(vec![job("a", 9, Alone), job("b", 8, Alone), job("other", 1, Background)]);
        assert_eq!(starts_after(&mut schedule, &[]), ["other"]);
        assert_eq!(starts_after(&mut schedule, &["other"]), ["a"]);
        assert_eq!(starts_after(&mut schedule, &["a"]), ["b"]);
    }

    #[test]
    fn a_suite_waits_for_its_build_and_is_given_up_without_it() {
        let jobs = || {
            let build = Job { is_build: true, ..job("build", 1, Background) };
            vec![Job { after: vec!["build"], ..job("suite", 9, Percent(10)) }, build]
        };
        let mut schedule = on_two_cores(jobs());
        assert_eq!(starts_after(&mut schedule, &[]), ["build"]);
        assert_eq!(starts_after(&mut schedule, &["build"]), ["suite"]);

        let mut schedule = on_two_cores(jobs());
        assert_eq!(schedule.next_step(), Step::Start("build"));
        schedule.finish("build", false);
        assert_eq!(schedule.next_step(), Step::GiveUp { name: "suite", build: "build" });
        assert_eq!(schedule.next_step(), Step::Done);
    }

    #[test]
    fn a_build_does_not_wait_for_a_suite() {
        let build = |name, secs, percent| Job { is_build: true, ..job(name, secs, Percent(percent)) };
        let jobs = vec![build("release", 9, 120), build("debug", 7, 200), job("an hour", 3600, Percent(20))];
        let mut schedule = on_two_cores(jobs);
        assert_eq!(starts_after(&mut schedule, &[]), ["release", "an hour"]);
        assert_eq!(starts_after(&mut schedule, &["release"]), ["debug"]);
    }

    #[test]
    fn one_suite_at_a_time_holds_cargos_lock() {
        let locking = |name, secs| Job { locks_cargo: true, ..job(name, secs, Percent(10)) };
        let mut schedule = on_two_cores(vec![locking("a", 3), locking("b", 2), job("c", 1, Percent(10))]);
        assert_eq!(starts_after(&mut schedule, &[]), ["a", "c"]);
        assert_eq!(starts_after(&mut schedule, &["a"]), ["b"]);
    }

    #[test]
    fn without_namespaces_suites_take_turns() {
        let mut schedule = Schedule::new(vec![job("a", 2, Percent(1)), job("b", 1, Percent(1))], Capacity::OneAtATime);
        assert_eq!(starts_after(&mut schedule, &[]), ["a"]);
        assert_eq!(starts_after(&mut schedule, &["a"]), ["b"]);
    }
}
