//! What to do about a restore that was recorded, but not finished. Anything may have happened to the machines since.

use cli::exit::Exit;
use cli::{Values, print};

use super::record::{self, Restore};
use super::{GONE, confirm};
use crate::setup::backup::Backup;
use crate::setup::directory::Directory;
use crate::setup::machines::Machine;
use crate::setup::member_config;

/// The state of a machine that has got the restored data.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Voter {
    /// The data waits beside that of the stopped old member.
    Staged,
    Switched,
    /// Somebody has let the old member run again, which may have taken writes since.
    Reverted,
    Lost,
    Unknown,
}

#[derive(Debug, PartialEq, Eq)]
enum Decision {
    Finish,
    GiveUp,
    AwaitMachines,
}

/// Returns the restore if it can be finished. Otherwise the operator gives it up, and the directory is ready for a new one.
pub fn unfinished(directory: &mut Directory, machines: &[Machine], flags: &Values) -> Result<Option<Restore>, Exit> {
    let Some(restore) = record::unfinished(directory)? else { return Ok(None) };
    let gone = flags.get(GONE);
    let state = |name: &String| match machines.iter().find(|machine| machine.name == *name) {
        Some(machine) if machine.is_reached() || !gone.contains(name) => observe(machine, &restore),
        _ => Voter::Lost,
    };
    match decide(&Vec::from_iter(restore.voters.iter().map(state)), restore.majority) {
        Decision::Finish => Ok(Some(restore)),
        Decision::GiveUp => {
            print(&format!(
                "The restore of {} is unfinished. It can't be finished, because machines have lost its data or run the old \
                 cluster again.\n",
                restore.time
            ))?;
            confirm(directory, flags, "give it up")?;
            give_up(directory, machines, restore)?;
            print("That restore is given up. What follows is a new one.\n").map(|()| None)
        }
        Decision::AwaitMachines => Err(Exit::error(format!(
            "an unfinished restore has its data on {}, and too few of them can be reached. Name those that are lost in --gone",
            restore.voters.join(", ")
        ))),
    }
}

fn observe(machine: &Machine, restore: &Restore) -> Voter {
    let Ok(facts) = machine.facts() else { return Voter::Unknown };
    let token = machine.installed_setting(member_config::TOKEN);
    if token.as_ref() == Some(&restore.token) && facts.has_data {
        Voter::Switched
    } else if token.as_ref() == Some(&restore.former_token) && facts.fence_token != restore.token {
        Voter::Reverted
    } else if facts.staged_token == restore.token {
        Voter::Staged
    } else {
        Voter::Lost
    }
}

fn decide(voters: &[Voter], majority: usize) -> Decision {
    let count = |states: &[Voter]| voters.iter().filter(|voter| states.contains(voter)).count();
    if count(&[Voter::Switched]) >= majority {
        Decision::Finish
    } else if count(&[Voter::Reverted]) > 0 {
        if count(&[Voter::Switched, Voter::Unknown]) >= majority { Decision::AwaitMachines } else { Decision::GiveUp }
    } else if count(&[Voter::Switched, Voter::Staged]) >= majority {
        Decision::Finish
    } else if count(&[Voter::Switched, Voter::Staged, Voter::Unknown]) >= majority {
        Decision::AwaitMachines
    } else {
        Decision::GiveUp
    }
}

fn give_up(directory: &mut Directory, machines: &[Machine], restore: Restore) -> Result<(), Exit> {
    let backup = Backup::of(directory, machines)?;
    if let (Some(backup), Some(new), Some(former)) = (backup, &restore.archive, &restore.former_archive) {
        // The new cluster has run after all, so its archive is the current one.
        if backup.at(new).has_data().map_err(Exit::error)? {
            directory.change_cluster(&restore.former_token, &restore.token, Some(new))?;
            return record::write(directory, &Restore { is_finished: true, ..restore });
        }
        backup.at(former).forget_successor(new).map_err(Exit::error)?;
    }
    directory.change_cluster(&restore.token, &restore.former_token, restore.former_archive.as_deref())?;
    record::remove(directory, &restore)
}

#[cfg(test)]
mod tests {
    use super::Voter::{Lost, Reverted, Staged, Switched, Unknown};
    use super::*;

    #[test]
    fn only_a_majority_with_the_data_is_finished_and_no_cluster_that_may_run_is_given_up() {
        for (voters, decision) in [
            ([Staged, Staged, Unknown], Decision::Finish),
            ([Switched, Staged, Lost], Decision::Finish),
            ([Switched, Switched, Reverted], Decision::Finish),
            ([Staged, Staged, Reverted], Decision::GiveUp),
            ([Switched, Lost, Lost], Decision::GiveUp),
            ([Lost, Lost, Unknown], Decision::GiveUp),
            ([Switched, Unknown, Reverted], Decision::AwaitMachines),
            ([Staged, Unknown, Lost], Decision::AwaitMachines),
        ] {
            assert_eq!(decide(&voters, 2), decision);
        }
    }
}
