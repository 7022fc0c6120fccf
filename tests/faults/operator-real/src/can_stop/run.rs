//! Performs the steps, and checks that each answer was true.

use std::process::Child;
use std::time::{Duration, Instant};

use operator::can_stop::Step;
use operator::{Machine, Machines, Observation, Program, Signal};
use serde_json::Value;

use super::cluster::{Cluster, Reply};
use crate::BoxError;
use crate::isolated::{Counts, Verdict};
use crate::overload::Overload;
use crate::tools::{Problem, wait_for};

mod check {
    pub const WORKS: &str = "a cluster without faults works";
    pub const NO_CRASH: &str = "no server crashes";
    pub const STOP_IS_SAFE: &str = "writes go on after a yes from can-stop";
    pub const COMES_BACK: &str = "the member starts again after a yes from can-stop";
    pub const MAY_FAIL: &str = "writes go on without as many members as may fail";
    pub const SAYS_YES: &str = "can-stop comes to a yes if nothing else is broken";
    pub const NO_FALSE_FINDING: &str = "doctor has no false finding";
}

/// The time for an election or a start. It stands still while the computer is overloaded.
const RECOVERY_MAX: Duration = Duration::from_mins(1);
const OVERLOAD_MAX: Duration = Duration::from_mins(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// One write may be luck, for example with a leader that is about to lose its majority.
const WRITES_IN_A_ROW: usize = 3;
/// A write needs several packets.
const VALUE_BYTES: usize = 5000;
/// These are true whenever the computer that runs the test is busy.
const FINDINGS_OF_SLOWNESS: [&str; 5] = ["requests-slow", "calls-slow", "link-slow", "disk-slow", "member-paused"];

struct Run<'a> {
    cluster: Cluster<'a>,
    began: Instant,
    overload: Overload,
    counts: Counts,
    trace: Vec<String>,
}

pub fn run(cluster: Cluster<'_>, steps: &[Step]) -> Result<Verdict, BoxError> {
    let mut run =
        Run { cluster, began: Instant::now(), overload: Overload::new()?, counts: Counts::new(), trace: Vec::new() };
    let mut actions_begun = 0;
    let outcome = run.found().and_then(|()| {
        steps.iter().try_for_each(|step| {
            actions_begun += 1;
            run.note(step);
            run.perform(step).and_then(|()| run.check_crashes())
        })
    });
    let failure = match outcome {
        Ok(()) => None,
        Err(Problem::Broken(check, detail)) => Some((check.to_owned(), detail)),
        Err(Problem::Test(error)) => return Err(error),
    };
    Ok(Verdict { failure, counts: run.counts, trace: run.trace.join("\n"), actions_begun })
}

impl Run<'_> {
    fn note(&mut self, text: impl std::fmt::Display) {
        self.trace.push(format!("{:6.1} {text}", self.began.elapsed().as_secs_f64()));
    }

    fn count(&mut self, event: impl Into<String>) {
        *self.counts.entry(event.into()).or_default() += 1;
    }

    fn found(&mut self) -> Result<(), Problem> {
        self.fix()?;
        if self.cluster.logs_in() {
            self.count("login");
        }
        Ok(())
    }

    fn perform(&mut self, step: &Step) -> Result<(), Problem> {
        let exists = |machine: &Machine| self.cluster.machines.contains(machine);
        match step {
            Step::Lead(machine) if exists(machine) => self.lead(*machine)?,
            Step::Break(fault, one, other) if exists(one) && exists(other) => {
                let links = [&self.cluster.faults.links[..], &[(*fault, *one, *other)]].concat();
                self.cluster.set_broken_links(links)?;
            }
            Step::Fill(machine) if exists(machine) => self.cluster.set_full(*machine, true)?,
            Step::Hang(machine) if exists(machine) => self.cluster.set_hung(*machine, true)?,
            Step::Wait(millis) => std::thread::sleep(Duration::from_millis(*millis)),
            Step::CanStop(machine) if exists(machine) => self.stop_if_safe(*machine)?,
            Step::MayFail(machines) if machines.iter().all(exists) => self.kill_if_tolerated(machines)?,
            Step::Fix => self.fix()?,
            Step::Roll => self.roll()?,
            // The set-up has happened, and other steps name a machine that this cluster lacks.
            _ => {}
        }
        Ok(())
    }

    /// Any leader will do if the handover fails.
    fn lead(&mut self, machine: Machine) -> Result<(), BoxError> {
        let members = self.ask(&["member", "list"])?.output;
        let row = members.lines().find(|row| row.contains(&format!(", m{machine}, ")));
        if let Some((id, _)) = row.and_then(|row| row.split_once(',')) {
            self.ask(&["move-leader", id])?;
        }
        Ok(())
    }

    fn fix(&mut self) -> Result<(), Problem> {
        self.cluster.set_broken_links(Vec::new())?;
        let running = self.cluster.running()?;
        // Such a server may have met the full disk already, and end only later.
        let mut may_end = &self.cluster.faults.full_disks & &running;
        for machine in self.cluster.machines.clone() {
            self.cluster.set_full(machine, false)?;
            self.cluster.set_hung(machine, false)?;
            if !running.contains(&machine) {
                self.cluster.start(machine)?;
            }
        }
        let machines = self.cluster.machines.clone();
        machines.into_iter().try_for_each(|machine| {
            self.eventually(check::WORKS, &format!("m{machine} takes no write"), |run| {
                for ended in &may_end - &run.cluster.running()? {
                    may_end.remove(&ended);
                    run.cluster.start(ended)?;
                }
                run.takes_write(machine)
            })
        })
    }

    fn stop_if_safe(&mut self, machine: Machine) -> Result<(), Problem> {
        let faults = &self.cluster.faults;
        let is_rest_sound = faults.links.is_empty()
            && faults.full_disks.is_empty()
            && faults.hung_disks.iter().all(|hung| *hung == machine);
        let is_remedy = is_rest_sound && faults.hung_disks.contains(&machine);
        let answer = if is_rest_sound && self.cluster.running()? == self.cluster.machines {
            self.await_yes(machine)?
        } else {
            self.ask(&["member", "can-stop", &format!("m{machine}")])?
        };
        self.note(format_args!("    {}{}", answer.output.trim(), answer.errors.lines().last().unwrap_or_default()));
        if !answer.has_succeeded {
            self.count("can-stop: no");
            return Ok(());
        }
        self.count(if is_remedy { "can-stop: yes to the remedy" } else { "can-stop: yes" });
        // A server that has ended by itself, on a full disk, can tell nobody what its start needs.
        let was_running = self.cluster.running()?.contains(&machine);
        self.cluster.end(machine, Signal::Stop)?;
        self.await_writes(check::STOP_IS_SAFE, answer.output.trim())?;
        self.cluster.start(machine)?;
        if was_running { self.await_start(machine) } else { Ok(()) }
    }

    fn kill_if_tolerated(&mut self, victims: &Machines) -> Result<(), Problem> {
        let tolerated = self.diagnosis()?["failures_tolerated"].as_u64().unwrap_or(0);
        self.note(format_args!("    {tolerated} may fail"));
        if tolerated < victims.len() as u64 {
            self.count("may fail: fewer");
            return Ok(());
        }
        self.count(format!("may fail: {}", victims.len()));
        victims.iter().try_for_each(|victim| self.cluster.end(*victim, Signal::Kill))?;
        self.await_writes(check::MAY_FAIL, &format!("{tolerated} may fail"))?;
        Ok(victims.iter().try_for_each(|victim| self.cluster.start(*victim))?)
    }

    fn roll(&mut self) -> Result<(), Problem> {
        self.fix()?;
        let mut load: Option<Child> = None;
        for machine in self.cluster.machines.clone() {
            if load.as_mut().map(Child::try_wait).transpose()?.is_none_or(|status| status.is_some()) {
                load = Some(self.cluster.start_load(&format!("/load-{}/", self.trace.len()))?);
            }
            // Nothing but `can-stop` waits for the member that was started last.
            let answer = self.await_yes(machine)?;
            self.count("can-stop: yes in a rolling restart");
            self.judge_findings(None)?;
            self.note(format_args!("    restart {machine}"));
            self.cluster.end(machine, Signal::Stop)?;
            self.await_writes(check::STOP_IS_SAFE, answer.output.trim())?;
            self.judge_findings(Some(machine))?;
            self.cluster.start(machine)?;
        }
        self.fix()?;
        self.judge_findings(None)?;
        load.map(|mut load| wait_for(&mut load, Duration::ZERO)).transpose()?;
        Ok(())
    }

    /// `doctor` must name the member that is stopped, and nothing that is untrue. On an overloaded computer, requests really
    /// fail and leaders really change, so no finding can be called false.
    fn judge_findings(&mut self, stopped: Option<Machine>) -> Result<(), Problem> {
        let diagnosis = self.diagnosis()?;
        let findings = diagnosis["findings"].as_array().map_or(&[][..], Vec::as_slice);
        let names_stopped = |finding: &Value| {
            let has_name = |machine| finding["title"].as_str().is_some_and(|it| it.contains(&format!("m{machine}")));
            finding["kind"] == "member-unreachable" && stopped.is_some_and(has_name)
        };
        let is_true = |finding: &Value| match finding["kind"].as_str().unwrap_or_default() {
            "even-voters" => self.cluster.machines.len().is_multiple_of(2),
            // The load deletes its keys at its end.
            "keys-deleted" => true,
            kind => FINDINGS_OF_SLOWNESS.contains(&kind) || names_stopped(finding),
        };
        let is_complete = !diagnosis.is_null() && (stopped.is_none() || findings.iter().any(names_stopped));
        if is_complete && findings.iter().all(is_true) {
            self.count(if stopped.is_some() { "doctor: names the stopped member" } else { "doctor: no false finding" });
        } else if !self.overloaded_for()?.is_zero() {
            self.note(format_args!("    {diagnosis}"));
            self.count("doctor: not judged, since the computer was overloaded");
        } else {
            return Err(Problem::Broken(check::NO_FALSE_FINDING, format!("{stopped:?} is stopped: {diagnosis}")));
        }
        Ok(())
    }

    /// Runs our `etcdctl` at the servers that run.
    fn ask(&mut self, words: &[&str]) -> Result<Reply, BoxError> {
        let endpoints = self.cluster.running()?;
        self.cluster.etcdctl(Program::Current, &endpoints, words)
    }

    /// It is null if `doctor` could not make one.
    fn diagnosis(&mut self) -> Result<Value, BoxError> {
        Ok(serde_json::from_str(&self.ask(&["doctor", "-w", "json"])?.output).unwrap_or_default())
    }

    fn await_yes(&mut self, machine: Machine) -> Result<Reply, Problem> {
        let answer = self.ask(&["member", "can-stop", &format!("m{machine}"), "--wait=150s"])?;
        if answer.has_succeeded { Ok(answer) } else { Err(Problem::Broken(check::SAYS_YES, answer.errors)) }
    }

    fn takes_write(&self, machine: Machine) -> Result<bool, BoxError> {
        let words = ["put", "key", &"v".repeat(VALUE_BYTES), "--command-timeout=3s"];
        Ok(self.cluster.etcdctl(Program::Etcd37, &[machine].into(), &words)?.has_succeeded)
    }

    /// Some member must take writes. The clients of one with a fault of its own may fail.
    fn await_writes(&mut self, check: &'static str, answer: &str) -> Result<(), Problem> {
        for kind in self.cluster.faults.kinds() {
            self.count(format!("acted beside a fault: {kind}"));
        }
        let mut machines = Vec::from_iter(self.cluster.running()?);
        machines.sort_by_key(|machine| self.cluster.faults.concern(*machine));
        let mut writes = 0;
        self.eventually(check, &format!("no member takes writes after {answer:?}"), |run| {
            let Some(machine) = machines.first() else { return Ok(false) };
            if run.takes_write(*machine)? {
                writes += 1;
            } else {
                writes = 0;
                machines.rotate_left(1);
            }
            Ok(writes == WRITES_IN_A_ROW)
        })
    }

    fn await_write_at(&mut self, machine: Machine, check: &'static str) -> Result<(), Problem> {
        self.eventually(check, &format!("m{machine} takes no write"), |run| run.takes_write(machine))
    }

    /// A member with a broken link may not reach the leader. It then serves only after [`Step::Fix`].
    fn await_start(&mut self, machine: Machine) -> Result<(), Problem> {
        if !self.cluster.faults.has_broken_link(machine) {
            return self.await_write_at(machine, check::COMES_BACK);
        }
        self.eventually(check::COMES_BACK, &format!("m{machine} does not start"), |run| {
            run.cluster.has_opened_data(machine)
        })
    }

    fn eventually(
        &mut self,
        check: &'static str,
        detail: &str,
        mut is_met: impl FnMut(&mut Self) -> Result<bool, BoxError>,
    ) -> Result<(), Problem> {
        let deadline = self.working_time()? + RECOVERY_MAX;
        while !is_met(self)? {
            self.check_crashes()?;
            if self.working_time()? > deadline {
                return Err(Problem::Broken(check, detail.to_owned()));
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
        Ok(())
    }

    fn working_time(&mut self) -> Result<Duration, BoxError> {
        Ok(self.began.elapsed().saturating_sub(self.overloaded_for()?.min(OVERLOAD_MAX)))
    }

    fn overloaded_for(&mut self) -> Result<Duration, BoxError> {
        self.overload.sample()?;
        Ok(self.overload.total())
    }

    fn check_crashes(&mut self) -> Result<(), Problem> {
        self.cluster.ended()?.into_iter().try_for_each(|(machine, how)| match how {
            Observation::Crashed(cause) => Err(Problem::Broken(check::NO_CRASH, format!("m{machine}: {cause}"))),
            _ => Ok(()),
        })
    }
}
