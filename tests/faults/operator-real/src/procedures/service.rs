//! Waits until a cluster works, as a service manager and a client would, and reads its data.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use client::methods;
use operator::procedures::Launch;
use operator::{Machine, Observation};
use proto::etcdserverpb::{MoveLeaderRequest, StatusResponse};

use super::cluster::Cluster;
use super::{Problem, check};
use crate::connection::Connection;
use crate::tools::{POLL_INTERVAL, poll};

/// A service manager starts a member again this often during one wait.
const RESTARTS_MAX: usize = 2;
const FOLDER: &str = "procedures/";
/// The next write makes this value obsolete.
pub const OBSOLETE_VALUE: &str = "a value that nobody needs";

/// The position of the step that wrote the key, and a number.
pub type Key = (usize, usize);
pub type Keys = BTreeSet<Key>;

fn name(key: Key) -> String {
    format!("{}-{}", key.0, key.1)
}

fn value_of(key: Key) -> String {
    format!("the value of {}.", name(key))
}

pub fn put(connection: &Connection, key: Key) -> bool {
    connection.put(&format!("{FOLDER}{}", name(key)), &value_of(key)).is_some()
}

impl Cluster<'_> {
    /// Waits until every member that should run answers a linearizable read.
    pub fn await_service(&mut self) -> Result<(), Problem> {
        self.supervise(check::SERVES, |cluster| {
            cluster.running().into_iter().find(|machine| !cluster.connect(*machine).can_read()).map_or(Ok(()), Err)
        })
    }

    /// Quorate does this by itself.
    pub fn enable_auth_at_etcd(&mut self) -> Result<(), Problem> {
        let Some(password) = self.configuration.root_password()?.filter(|_| self.program.is_etcd()) else {
            return Ok(());
        };
        self.supervise(check::SERVES, |cluster| cluster.connect(1).enable_auth(&password).then_some(()).ok_or(1))
    }

    pub fn write_obsolete_value(&mut self) -> Result<(), Problem> {
        for value in [OBSOLETE_VALUE, "current"] {
            self.supervise(check::SERVES, |cluster| cluster.connect(1).put("old", value).ok_or(1))?;
        }
        Ok(())
    }

    /// Writes through each member in turn. Returns the keys, and how many writes a member that served has dropped.
    pub fn write(&mut self, step: usize, count: usize) -> Result<(Keys, u64), Problem> {
        self.await_service()?;
        let running = self.running();
        let mut dropped = 0;
        let mut keys = Keys::new();
        for (number, machine) in running.iter().cycle().take(count.max(running.len())).enumerate() {
            self.supervise(check::SERVES, |cluster| {
                let connection = cluster.connect(*machine);
                if put(&connection, (step, number)) {
                    return Ok(());
                }
                let is_missing = |keys: BTreeMap<String, String>| !keys.contains_key(&name((step, number)));
                dropped += u64::from(connection.read_folder(FOLDER).is_some_and(is_missing));
                Err(*machine)
            })?;
            keys.insert((step, number));
        }
        Ok((keys, dropped))
    }

    /// Returns the keys once all members have the same ones, at the same revision of the same cluster.
    pub fn agreed_keys(&mut self) -> Result<Keys, Problem> {
        let data = self.supervise(check::AGREES, |cluster| {
            let mut first = None;
            for machine in cluster.running() {
                let connection = cluster.connect(machine);
                let data = connection.read_folder(FOLDER).ok_or(machine)?;
                let header = connection.read_header().ok_or(machine)?;
                let view = (data, header.cluster_id, header.revision);
                if *first.get_or_insert_with(|| view.clone()) != view {
                    return Err(machine);
                }
            }
            Ok(first)
        })?;
        let (data, ..) = data.ok_or_else(|| Problem::Broken(check::SERVES, "no member runs".to_owned()))?;
        let parse = |(name, value): (&String, &String)| {
            let key = name.split_once('-').and_then(|(step, number)| Some((step.parse().ok()?, number.parse().ok()?)));
            let wrong = || Problem::Broken(check::DATA, format!("nobody wrote {name:?} = {value:?}"));
            key.filter(|key| value_of(*key) == *value).ok_or_else(wrong)
        };
        data.iter().map(parse).collect()
    }

    /// Lets the first member lead. What a step does to a leader differs from what it does to a follower, so both runs
    /// need the same one.
    pub fn settle_leader(&self) {
        let running = self.running();
        let Some(first) = running.first().filter(|_| running.len() > 1) else { return };
        let status = |machine: &Machine| self.connect(*machine).status();
        let id = |status: &StatusResponse| status.header.unwrap_or_default().member_id;
        let leads = |status: &StatusResponse| status.leader == id(status);
        poll(self.step_timeout(), || {
            let Some(wanted) = status(first) else { return false };
            if !leads(&wanted)
                && let Some(leader) = running.iter().find(|machine| status(machine).is_some_and(|it| leads(&it)))
            {
                self.connect(*leader).call(&methods::MOVE_LEADER, MoveLeaderRequest { target_id: id(&wanted) });
            }
            leads(&wanted)
        });
    }

    /// Repeats an attempt, which names the member that has failed it. Meanwhile it deals with members that end.
    fn supervise<T>(
        &mut self,
        check: &'static str,
        mut attempt: impl FnMut(&Self) -> Result<T, Machine>,
    ) -> Result<T, Problem> {
        let mut deadline = Instant::now() + self.step_timeout();
        let mut restarts: BTreeMap<Machine, usize> = BTreeMap::new();
        loop {
            let late = match attempt(self) {
                Ok(result) => return Ok(result),
                Err(machine) => machine,
            };
            let refusals = self.refusals()?;
            for (machine, message) in &refusals {
                match self.follow_advice(*machine, message, self.count_unable(&refusals)?)? {
                    Advice::Followed => {
                        deadline = Instant::now() + self.step_timeout();
                        // The advice may have restarted other members too.
                        break;
                    }
                    Advice::NotYet => {}
                    Advice::None => {
                        let count = restarts.entry(*machine).or_default();
                        *count += 1;
                        if *count > RESTARTS_MAX {
                            return Err(Problem::Broken(check::STARTS, format!("m{machine} exits: {message}")));
                        }
                        self.start(*machine, self.hosts[machine].launch)?;
                    }
                }
            }
            if Instant::now() > deadline {
                let warnings = self.hosts[&late].server.as_ref().map(|server| server.warnings()).transpose()?;
                return Err(Problem::Broken(check, format!("m{late} does not: {:#?}", warnings.unwrap_or_default())));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// How many members have ended or wait for a repair. Members that fail alike don't give up at the same moment.
    fn count_unable(&self, refusals: &[(Machine, String)]) -> Result<usize, Problem> {
        let mut count = 0;
        for (machine, host) in &self.hosts {
            let Some(server) = &host.server else { continue };
            count += usize::from(refusals.iter().any(|(ended, _)| ended == machine) || server.awaits_repair()?);
        }
        Ok(count)
    }

    /// The last words of the members that have ended by themselves.
    fn refusals(&mut self) -> Result<Vec<(Machine, String)>, Problem> {
        let mut refusals = Vec::new();
        for (machine, host) in &mut self.hosts {
            let Some(server) = &mut host.server else { continue };
            let is_ours = !self.program.is_etcd() && host.launch != Launch::Etcd;
            match server.end()? {
                Some(Observation::Crashed(how)) if is_ours => {
                    return Err(Problem::Broken(check::NO_CRASH, format!("m{machine}: {how}")));
                }
                Some(_) => refusals.push((*machine, server.last_words()?)),
                None => {}
            }
        }
        Ok(refusals)
    }
}

/// What has become of the advice of a member that has ended.
pub enum Advice {
    Followed,
    /// The advice needs the other members, which are still starting.
    NotYet,
    /// No exception covers the refusal, or the message has no command.
    None,
}
