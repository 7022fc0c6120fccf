//! What a restore will do, and its steps up to the point of no return.

use std::collections::BTreeSet;

use archive::Target;
use cli::Values;
use cli::exit::Exit;
use gotext::human_bytes;
use proto::etcdserverpb::Member;

use super::fencing::{OldCluster, is_among};
use super::record::{self, Restore};
use super::source::{Choice, Source};
use super::{ARCHIVE_TO, GONE};
use crate::setup::backup::{self, Backup};
use crate::setup::directory::Directory;
use crate::setup::live::Live;
use crate::setup::machines::{Changes, Facts, Machine, Obstacle};
use crate::setup::rounds::Port;
use crate::setup::{deliver, member_config};

/// More than the old cluster can have written beyond the highest revision that is known.
const RAISE: i64 = 1_000_000_000;
/// For the log, which takes its space in advance.
const SPARE_BYTES: u64 = 256 << 20;

pub struct Plan<'a> {
    directory: &'a Directory,
    /// The machines that can be reached. The new voters come first.
    places: Vec<Place<'a>>,
    voters: usize,
    /// A voter without data, whose machine is off. Beside an even number of voters it costs no safety, and the members can
    /// then tell who is missing.
    absent: Option<Member>,
    unreached: Vec<&'a Machine>,
    /// Members of the running cluster that the directory lacks.
    strangers: Vec<String>,
    /// The old members that the operator has declared gone.
    declared_gone: Vec<Member>,
    /// Whether the backup has none of the old cluster's members.
    is_foreign: bool,
    /// The highest revision of the old cluster that is known.
    highest: Option<i64>,
    /// Whether the archive will get all writes before the members stop.
    is_lossless: bool,
    /// Its choice, state and revision are still open.
    draft: Restore,
}

struct Place<'a> {
    machine: &'a Machine,
    member: Member,
    facts: Facts,
}

/// A machine that can be reached must be able to take its files.
pub fn check_machines(machines: &[Machine], offers: &[Result<Changes, Obstacle>]) -> Result<(), Exit> {
    let is_any_reached = machines.iter().any(Machine::is_reached);
    let obstacle = |(machine, offer): (&Machine, &Result<Changes, Obstacle>)| {
        let obstacle = offer.as_ref().err().filter(|_| machine.is_reached() || !is_any_reached)?;
        Some(format!("\n  {}: {}", machine.name, obstacle.text()))
    };
    match machines.iter().zip(offers).filter_map(obstacle).collect::<String>() {
        none if none.is_empty() => Ok(()),
        lines => Err(Exit::error(format!(
            "not all machines are ready, so nothing was changed{lines}\nTo go on without one, stop its member for good, and name it in --gone"
        ))),
    }
}

impl<'a> Plan<'a> {
    pub fn new(
        directory: &'a Directory,
        machines: &'a [Machine],
        backup: Option<&Backup<'_>>,
        live: &Live,
        source: &Source<'_>,
        highest: Option<i64>,
        flags: &Values,
    ) -> Result<Plan<'a>, Exit> {
        let contents = source.contents()?;
        let listed = Vec::from_iter(directory.members.iter().map(as_listed));
        let (mut sizes, mut places) = (Vec::new(), Vec::new());
        for ((own, member), machine) in directory.members.iter().zip(&listed).zip(machines) {
            sizes.extend(own.settings()?.automation.size);
            if machine.is_reached() {
                let facts = machine.facts().map_err(|why| at(machine, &why))?;
                places.push(Place { machine, member: member.clone(), facts });
            }
        }
        let running = live.members().ok();
        let configured_size = sizes.first().copied().unwrap_or(listed.len());
        let size = wanted_voters(running.as_deref(), source, contents.size, configured_size);
        // Spares may have been placed as such, for example at another site.
        let mut spares = running.clone().unwrap_or_else(|| contents.members.clone());
        spares.retain(|member| member.is_learner);
        places.sort_by_key(|place| is_among(&place.member, &spares));
        let voters = size.clamp(1, places.len());
        let gone = flags.get(GONE);
        let is_off = |(member, machine): &(&Member, &Machine)| !machine.is_reached() && !gone.contains(&member.name);
        let absent = listed.iter().zip(machines).find(is_off).map(|(member, _)| member.clone());
        let absent = absent.filter(|_| voters < size && voters.is_multiple_of(2));
        let strangers = deliver::strangers(running.iter().flatten(), machines);
        let is_foreign =
            matches!(source, Source::File { .. }) && !contents.members.iter().any(|member| is_among(member, &listed));
        let old = match &running {
            Some(members) => OldCluster::of_running(members.clone()),
            None => {
                sizes.extend(contents.size.into_iter().chain(later_sizes(directory, live, &places)?));
                OldCluster::guessed(listed, &contents.members, sizes.into_iter())
            }
        };
        check_majority(&old, &places, machines, gone)?;
        places[..voters].iter().try_for_each(|place| check_space(place, contents.bytes))?;

        let is_newest = matches!(source, Source::Archived { target: Target::Newest, .. });
        let is_lossless = is_newest && running.is_some() && matches!(live.archive_problem(), Ok(None));
        let time = gotext::format_unix_seconds(places[0].facts.clock);
        let draft = Restore {
            choice: Choice::default(),
            voters: places[..voters].iter().map(|place| place.member.name.clone()).collect(),
            majority: autopilot::majority(voters + usize::from(absent.is_some())),
            state: String::new(),
            raised_revision: 0,
            former_token: directory.token()?,
            token: directory.new_token()?,
            former_archive: backup.map(|backup| backup.url.clone()),
            archive: new_location(backup, source, &time, flags)?,
            is_finished: false,
            time,
        };
        for member in &directory.members {
            member_config::for_successor(&member.config, &draft.token, draft.archive.as_deref())?;
        }
        let unreached = machines.iter().filter(|machine| !machine.is_reached()).collect();
        let declared_gone =
            old.candidates.into_iter().filter(|member| gone.contains(&autopilot::name_of(member))).collect();
        Ok(Plan {
            directory,
            places,
            voters,
            absent,
            unreached,
            strangers,
            declared_gone,
            is_foreign,
            highest,
            is_lossless,
            draft,
        })
    }

    pub fn text(&self, source: &Source<'_>) -> Result<String, Exit> {
        let revision = source.contents()?.revision;
        let has_old_data = self.places.iter().any(|place| place.facts.has_data);
        let lost = match self.highest {
            _ if self.is_foreign => "ALL PRESENT DATA. The file is from a cluster with other members".to_owned(),
            _ if self.is_lossless => {
                "no keys; the archive's last pieces are fetched after the members have stopped".to_owned()
            }
            Some(highest) if highest > revision => {
                format!("all writes after that; the cluster has reached revision {highest}")
            }
            _ if has_old_data => {
                "all writes after that, which the members' disks may have (docs/recovery.md)".to_owned()
            }
            _ => "all writes after that, if there were any".to_owned(),
        };
        let names =
            |places: &[Place<'_>]| Vec::from_iter(places.iter().map(|place| place.member.name.clone())).join(", ");
        let mut rows = vec![("Restores", source.description()?)];
        if let (Source::Archived { .. }, Some(url)) = (source, &self.draft.former_archive) {
            rows.push(("From", archivestore::display_url(url)));
        }
        rows.extend([("Loses", lost), ("Voters", names(&self.places[..self.voters]))]);
        rows.extend((self.places.len() > self.voters).then(|| ("Spares", names(&self.places[self.voters..]))));
        for machine in &self.unreached {
            rows.push(("Left out", format!("{}, which {}", machine.name, machine.facts().err().unwrap_or_default())));
        }
        rows.extend(self.strangers.iter().map(|name| ("Left out", format!("{name}, which this directory lacks"))));
        let aside = format!("{}/before-{}", self.places[0].machine.data_dir, self.draft.token);
        rows.extend(has_old_data.then(|| ("Old data", format!("stays on each machine, in {aside}"))));
        rows.extend(self.draft.archive.as_ref().map(|url| ("New archive", archivestore::display_url(url))));
        let rows: Vec<Vec<String>> = rows.into_iter().map(|(label, text)| vec![format!("{label}:"), text]).collect();
        Ok(ctl_common::print::columns(&rows))
    }

    /// Returns the highest revision that the old cluster is known to have had.
    pub fn stop_old_members(&self, live: &Live, choice: &Choice) -> Result<Option<i64>, Exit> {
        let seen = live.newest().map(|header| header.revision);
        // All stop at once, so that the others don't go on for long without the member that writes the archive.
        let (token, note) = (&self.draft.token, &serde_json::to_string(choice)?);
        std::thread::scope(|scope| {
            let machines = self.places.iter().map(|place| place.machine);
            let threads =
                Vec::from_iter(machines.map(|machine| (machine, scope.spawn(move || machine.fence(token, note)))));
            threads.into_iter().try_for_each(|(machine, thread)| {
                thread.join().expect("a stop does not panic").map_err(|why| at(machine, &why))
            })
        })?;
        if Live::new(self.directory)?.including(&self.declared_gone).members().is_ok() {
            return Err(Exit::error(
                "the old cluster still takes writes, so the members in --gone are not gone; stop them",
            ));
        }
        Ok(self.highest.max(seen))
    }

    /// Restores the data beside the old one on each new voter.
    pub fn stage(&self, source: Source<'_>, highest: Option<i64>) -> Result<Restore, Exit> {
        let (revision, state) = (source.contents()?.revision, source.description()?);
        let stored = || self.places.iter().filter_map(|place| place.machine.stored_revision()).max();
        let highest = if self.is_lossless || highest.is_none() { highest.max(stored()) } else { highest };
        if let Some(highest) = highest.filter(|highest| self.is_lossless && *highest > revision) {
            return Err(Exit::error(format!(
                "the archive ends at revision {revision}, but the cluster has reached {highest}. Stop its clients and try again, \
                 or accept the loss with --to-revision {revision}"
            )));
        }
        let earlier = record::read(self.directory)?.last().map(|restore| restore.raised_revision);
        let raised_revision = highest.max(earlier).unwrap_or(0).max(revision) + RAISE;
        let voters = &self.places[..self.voters];
        let urls =
            |member: &Member| Vec::from_iter(member.peer_urls.iter().map(|url| format!("{}={url}", member.name)));
        let members = voters.iter().map(|place| &place.member).chain(&self.absent);
        let cluster = members.flat_map(urls).collect::<Vec<_>>().join(",");
        let snapshot = source.finish()?;
        for Place { machine, member, .. } in voters {
            let flags = [
                format!("--name={}", member.name),
                format!("--initial-advertise-peer-urls={}", member.peer_urls.join(",")),
                format!("--initial-cluster={cluster}"),
                format!("--initial-cluster-token={}", self.draft.token),
                format!("--bump-revision={}", raised_revision - revision),
                "--mark-compacted".to_owned(),
            ];
            machine
                .stage(&self.draft.token, &flags, &mut snapshot.reader(), snapshot.length())
                .map_err(|why| at(machine, &why))?;
        }
        Ok(Restore { state, raised_revision, ..self.draft.clone() })
    }

    /// Starts the old members again, and says how that has gone. A member that an earlier run has stopped stays so, because
    /// that run may be another operator's, and further on.
    pub fn undo(&self) -> String {
        let undo = |place: &&Place<'_>| {
            place.facts.fence.is_some() || place.machine.unfence(&self.draft.token, place.facts.service).is_err()
        };
        match Vec::from_iter(self.places.iter().filter(undo).map(|place| place.member.name.as_str())) {
            none if none.is_empty() => {
                "Nothing was restored. The members that ran before have been started again.".to_owned()
            }
            stopped => {
                format!("Nothing was restored. {} may still be stopped, so run this command again.", stopped.join(", "))
            }
        }
    }
}

/// A member of the directory, as a cluster's list of members would have it.
fn as_listed(member: &member_config::Member) -> Member {
    let peer_urls = member.urls(Port::Peer).iter().map(ToString::to_string).collect();
    Member { name: member.name.clone(), peer_urls, ..Member::default() }
}

/// How many voters the new cluster should have. The old cluster knows that best, then the backup, and then the directory.
fn wanted_voters(running: Option<&[Member]>, source: &Source<'_>, stored: Option<usize>, configured: usize) -> usize {
    let Some(members) = running else { return stored.unwrap_or(configured) };
    let voters = members.iter().filter(|member| !member.is_learner).count();
    match source {
        // A member that has just joined may be about to get its vote.
        Source::Archived { .. } => voters.max(stored.unwrap_or(0)),
        Source::File { .. } => voters,
    }
}

/// The numbers of voters that the old cluster may have had after the restored state.
fn later_sizes(directory: &Directory, live: &Live, places: &[Place<'_>]) -> Result<Vec<usize>, Exit> {
    // Empty machines prove nothing. The cluster may have shrunk to a machine that is off.
    if places.iter().all(|place| !place.facts.has_data) {
        return Ok(vec![1]);
    }
    let mut sizes = live.known_sizes();
    if sizes.is_empty() {
        sizes.extend(record::read(directory)?.last().map(|restore| 2 * restore.majority - 1));
    }
    Ok(sizes)
}

fn at(machine: &Machine, why: &str) -> Exit {
    Exit::error(format!("{}: {why}", machine.name))
}

fn check_majority(old: &OldCluster, places: &[Place<'_>], machines: &[Machine], gone: &[String]) -> Result<(), Exit> {
    let candidates = old.candidates.iter().map(autopilot::name_of);
    let known = BTreeSet::from_iter(candidates.chain(machines.iter().map(|machine| machine.name.clone())));
    if let Some(name) = gone.iter().find(|name| !known.contains(*name)) {
        let known = Vec::from_iter(known).join(", ");
        return Err(Exit::bad_args(format!("--gone: there is no member {name:?} among the known ones: {known}")));
    }
    let stopped: Vec<Member> = places.iter().map(|place| place.member.clone()).collect();
    old.check(&stopped, gone).map_err(|survivors| {
        let line = |member: &&Member| format!("  {} at {}\n", autopilot::name_of(member), member.peer_urls.join(","));
        let names: Vec<String> = survivors.iter().map(|member| autopilot::name_of(member)).collect();
        Exit::error(format!(
            "these members can't be stopped from here, and could take writes beside the restored cluster:\n{}Nothing was \
             changed. Make their machines reachable. Or make sure that they never start again, and add --gone {}",
            survivors.iter().map(line).collect::<String>(),
            diagnosis::shell_word(names.join(",").as_bytes())
        ))
    })
}

fn check_space(place: &Place<'_>, database_bytes: u64) -> Result<(), Exit> {
    let (needed, free) = (2 * database_bytes + SPARE_BYTES, place.facts.free_bytes);
    let why = || {
        format!(
            "the restore needs {} in {}, but {} are free",
            human_bytes(needed),
            place.machine.data_dir,
            human_bytes(free)
        )
    };
    if free >= needed { Ok(()) } else { Err(at(place.machine, &why())) }
}

fn new_location(
    backup: Option<&Backup<'_>>,
    source: &Source<'_>,
    time: &str,
    flags: &Values,
) -> Result<Option<String>, Exit> {
    let given = flags.is_given(ARCHIVE_TO).then(|| flags.get(ARCHIVE_TO).to_owned());
    let Some(backup) = backup else {
        return given.map_or(Ok(None), |_| Err(Exit::bad_args("--archive-to needs members that have an archive")));
    };
    let url = given.unwrap_or_else(|| backup::next_location(&backup.url, &time.replace(['-', ':'], "")));
    if archivestore::directory_of(&url).map_err(Exit::bad_args)?.is_some_and(|path| path.is_relative())
        || url == backup.url
    {
        return Err(Exit::bad_args("--archive-to needs a new location: a bucket, or an absolute path"));
    }
    if let Err(why) = backup.check_new_location(&url) {
        let text = format!("the new cluster can't begin an archive at {}: {why}", archivestore::display_url(&url));
        match source {
            // The storage may be down, and the cluster is needed anyway.
            Source::File { .. } if backup.has_data().is_err() => cli::errln!("warning: {text}"),
            _ => return Err(Exit::error(format!("{text}. Allow that, or choose another place with --archive-to"))),
        }
    }
    Ok(Some(url))
}
