//! Judges `etcdctl doctor` by what the writer and the looks have seen, and follows its advice to the letter.

use std::time::Duration;

use super::Runner;
use crate::action::{Command, Machine, Machines};
use crate::backend::{Advice, MemberState};
use crate::checks::{Failure, difference_at_one_index};
use crate::record::Promise;

/// After this time, `doctor` must know that requests fail.
const NOTICED_AFTER: Duration = Duration::from_secs(15);
const JUDGEMENT_INTERVAL: Duration = Duration::from_secs(10);
/// The time in which a cluster must serve again after a command. It may need an election.
const RESUMPTION_MAX: Duration = Duration::from_mins(1);

/// Something that `doctor` must not call fine.
#[derive(PartialEq, Eq)]
struct Trouble {
    endpoints: Machines,
    /// The machine at which requests fail, if that is the trouble.
    failing: Option<Machine>,
    /// It stays the same for as long as the trouble lasts.
    what: String,
}

impl Runner<'_> {
    fn members(&self) -> Vec<(Machine, &MemberState)> {
        // A twin advertises the URLs of its original.
        let originals = self.record.machines.iter().filter(|(machine, record)| record.host == **machine);
        originals.filter_map(|(machine, record)| Some((*machine, record.state()?))).collect()
    }

    fn troubles(&self) -> Vec<Trouble> {
        let members = self.members();
        let mut troubles = Vec::new();
        for (via, state) in &members {
            for id in state.voters() {
                let Some(machine) = self.record.data_dir_of(state.cluster, id).map(|home| home.host) else { continue };
                let failing_since = self.backend.service(machine).failing_since;
                troubles.extend(failing_since.filter(|since| *since + NOTICED_AFTER <= self.now()).map(|since| {
                    Trouble {
                        endpoints: [*via].into(),
                        failing: Some(machine),
                        what: format!("requests have failed at machine {machine} since {since:.1?}"),
                    }
                }));
            }
            for (other, other_state) in members.iter().filter(|(other, it)| other < via && it.cluster == state.cluster)
            {
                let what = format!("machines {other} and {via} have diverged");
                let has_diverged = difference_at_one_index(state, other_state).is_some();
                troubles.extend(has_diverged.then(|| Trouble {
                    endpoints: [*via, *other].into(),
                    failing: None,
                    what,
                }));
            }
        }
        troubles
    }

    pub(super) fn judge_doctor(&mut self) -> Result<(), Failure> {
        if self.now() < self.doctor_judged_at + JUDGEMENT_INTERVAL {
            return Ok(());
        }
        let mut troubles = self.troubles();
        if troubles.is_empty() {
            return Ok(());
        }
        // Any choice will do that varies and repeats in a replay.
        let trouble = troubles.swap_remove(self.trace.len() % troubles.len());
        let Some(advice) = self.ask_doctor(&trouble.endpoints) else { return Ok(()) };
        self.doctor_judged_at = self.now();
        if let Some(machine) = trouble.failing.filter(|_| advice.says_fine) {
            self.await_next_turn(machine);
        }
        self.look()?;
        if advice.says_fine && self.troubles().contains(&trouble) {
            let detail = format!("{}, but at {:?} it says {:?}", trouble.what, trouble.endpoints, advice.titles);
            return Err(Failure { check: "doctor reports a cluster that does not work", detail });
        }
        self.record.count("doctor judged");
        Ok(())
    }

    /// The record of the writer is some seconds old. A member that has just recovered may work although it says otherwise.
    fn await_next_turn(&mut self, machine: Machine) {
        let began = self.now();
        while self.backend.service(machine).tried_at < began && self.now() < began + NOTICED_AFTER {
            self.backend.wait(Duration::from_millis(50));
        }
    }

    fn ask_doctor(&mut self, endpoints: &Machines) -> Option<Advice> {
        let advice = self.backend.doctor(endpoints)?;
        self.note(format_args!("    doctor at {endpoints:?} says {:?}", advice.titles));
        Some(advice)
    }

    /// The usual checks see to it that no acknowledged write is lost.
    pub(super) fn follow_doctor(&mut self) -> Result<(), Failure> {
        self.look()?;
        let members = self.members();
        let Some((via, state)) = members.get(self.trace.len() % members.len().max(1)) else { return Ok(()) };
        let (via, state) = (*via, (*state).clone());
        let began_at = self.now();
        let Some(advice) = self.ask_doctor(&[via].into()) else { return Ok(()) };
        if advice.commands.is_empty() {
            return Ok(());
        }
        let has_served = self.wait_until(Duration::from_secs(2), |runner| runner.serves(state.cluster, began_at))?;
        for command in &advice.commands {
            let outcome = self.backend.follow(command);
            self.note(format_args!("    {command}: {outcome:?}"));
            let removed = state.members.iter().find(|(id, _)| command.ends_with(&format!("member remove {id:x}")));
            if let Some((_, member)) = removed {
                self.record.note_command(&state, &Command::Remove(member.host), outcome, self.backend.now());
            }
            self.record.count("advice followed");
        }
        let followed_at = self.now();
        let must_serve = has_served && self.record.promises(Promise::OneHistory);
        if must_serve && !self.wait_patiently(RESUMPTION_MAX, |runner| runner.serves(state.cluster, followed_at))? {
            let detail = format!("no member serves after {:?}", advice.commands);
            return Err(Failure { check: "the advice of doctor keeps a working majority", detail });
        }
        self.check_writes().map(drop)
    }

    fn serves(&self, cluster: u64, since: Duration) -> bool {
        let machines = self.record.select(|record| record.has_data_of(cluster));
        machines.into_iter().any(|machine| self.backend.service(machine).served_at.is_some_and(|at| at >= since))
    }
}
