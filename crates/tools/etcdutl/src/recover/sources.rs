//! Reads all sources.

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::path::Path;

use archive::Archive;
use cli::Values;
use cli::exit::Exit;
use mvcc::DamagedFile;
use state::State;
use tempfile::TempDir;

use super::choice::{Kind, Summary, Witnesses, different_histories};
use super::combine::{Base, Combined, combine, writes_at_risk};
use super::directory::{Directory, Replayed, Unusable};
use super::files::Files;
use super::salvage::{open_damaged, salvage, salvage_log};
use super::{ARCHIVE, CACERT, CERT, ENDPOINTS, Failure, KEY, forks, member};

const REFUTED: &str = "has data that differed from that of other members";
const LOG_ALONE: &str = "its log alone";
pub const NOT_IN_LOG: &str =
    "may have had more keys, if its database was ever replaced by that of a snapshot. No log has those";
const OTHER_LOG: &str = "has the log of another member beside its database, so it counts as that member";

/// Where the state of a source comes from.
pub enum Content {
    Directory(Replayed),
    Member(member::RunningMember),
    Archive(Archive),
}

#[derive(Default)]
pub struct Sources {
    pub summaries: Vec<Summary>,
    /// In the order of `summaries`.
    pub contents: Vec<Content>,
    /// Names and reasons.
    pub unreadable: Vec<(String, String)>,
    /// The names of the sources whose data is known to differ from that of others.
    pub differing: BTreeSet<String>,
    /// The names of the directories whose log may be an older copy, since no record of their database can be read.
    pub doubtful_logs: BTreeSet<String>,
    /// The directories whose log and database can both be used, the verified ones first.
    sound: Vec<Directory>,
    /// The directories of which only the log can be used.
    damaged: Vec<Directory>,
    /// They hold the databases that replace damaged ones.
    scratch_dirs: Vec<TempDir>,
}

/// Temporary files go into a new directory within `scratch`.
pub fn inspect(directories: &[Files], flags: &Values, scratch: &Path) -> Result<Sources, Exit> {
    let tls = tls_connector(flags)?;
    let mut sources = Sources::default();
    let mut sound = Vec::new();
    let mut verified = 0;
    let mut damaged = Vec::new();
    let mut without_log = Vec::new();
    for files in directories {
        announce(&files.name);
        sources.differing.extend(files.is_refuted.then(|| files.name.clone()));
        match sources.open(files) {
            Opened::Sound(directory, state) => {
                // Verified databases are the first choice to replace damaged ones.
                let is_verified = state.store().is_verified() && !files.is_refuted;
                let place = if is_verified { 0 } else { sound.len() };
                let has_other_log = directory.has_log_of_another_member(&state);
                let replayed = directory.replay(*state).map(|(mut summary, replayed)| {
                    summary.is_verified &= !files.is_refuted;
                    summary.warnings.extend(files.is_refuted.then(|| REFUTED.to_owned()));
                    summary.warnings.extend(has_other_log.then(|| OTHER_LOG.to_owned()));
                    (summary, replayed)
                });
                if sources.add(&files.name, replayed, Content::Directory) {
                    verified += usize::from(is_verified);
                    sound.insert(place, directory);
                }
            }
            Opened::DamagedDatabase(directory, fault) => damaged.push((directory, fault)),
            Opened::WithoutLog => without_log.push(files),
            Opened::Done => {}
        }
    }
    let logs: Vec<&Directory> = sound.iter().chain(damaged.iter().map(|(directory, _)| directory)).collect();
    if let Some((one, other)) = forks::find(&logs) {
        return Err(Exit::error(different_histories(&one.name(), &other.name())));
    }
    for unverified in &sound[verified..] {
        sources.prefer_verified(unverified, &sound[..verified], scratch);
    }
    for endpoint in usertext::split_endpoints(flags.get(ENDPOINTS)) {
        announce(&endpoint);
        sources.add(&endpoint, member::inspect(&endpoint, tls.clone()), Content::Member);
    }
    let url = flags.get(ARCHIVE);
    if !url.is_empty() {
        let name = archivestore::display_url(url);
        announce(&name);
        sources.add(&name, inspect_archive(url, flags), Content::Archive);
    }
    for (directory, fault) in damaged {
        if let Err(failure) = sources.add_damaged(&directory, &fault, &sound, scratch) {
            let why = fault.why;
            sources
                .add_unreadable(&directory.name(), &format!("its database is damaged ({why}), and {failure}").into());
        }
        sources.damaged.push(directory);
    }
    // A complete source is worth more than one with holes, even if it is older.
    if sources.summaries.iter().all(|summary| matches!(summary.kind, Kind::Database { .. })) {
        let damaged = std::mem::take(&mut sources.damaged);
        let is_only = directories.len() == 1;
        damaged.iter().for_each(|directory| sources.add_salvaged(&directory.files, Some(directory), is_only, scratch));
        without_log.into_iter().for_each(|files| sources.add_salvaged(files, None, is_only, scratch));
        if sources.summaries.is_empty() {
            damaged.iter().for_each(|directory| sources.add_log_alone(directory, scratch));
        }
    } else if !sources.unreadable.is_empty() {
        cli::errln!("To see what is intact in a directory that cannot be read, name it alone");
    }
    Ok(Sources { sound, ..sources })
}

/// How much of a directory can be used.
enum Opened {
    Sound(Directory, Box<State>),
    DamagedDatabase(Directory, DatabaseFault),
    /// Its database has been added, if that is sound.
    WithoutLog,
    /// It has been added, or counts as unreadable.
    Done,
}

struct DatabaseFault {
    why: String,
    /// The database has had at least this revision.
    revision_min: i64,
}

/// The hash of what this log makes of the base.
fn hash_with(log: &Directory, base: Base<'_>, scratch: &Path) -> Option<[u8; 32]> {
    let scratch = scratch_dir(scratch).ok()?;
    match combine(log, base, scratch.path()).ok()?? {
        Combined::Replayed(summary, _) => summary.content_hash,
        Combined::NothingNew => None,
    }
}

/// In `parent` if that is possible.
fn scratch_dir(parent: &Path) -> std::io::Result<TempDir> {
    tempfile::Builder::new().prefix("recover-").tempdir_in(parent).or_else(|_| tempfile::tempdir())
}

fn announce(name: &str) {
    if std::io::stderr().is_terminal() {
        cli::errln!("Reading {name}");
    }
}

impl Sources {
    /// Returns whether the source could be read.
    fn add<T>(&mut self, name: &str, read: Result<(Summary, T), Failure>, wrap: fn(T) -> Content) -> bool {
        let added = read.map(|(summary, content)| {
            self.summaries.push(summary);
            self.contents.push(wrap(content));
        });
        added.inspect_err(|failure| self.add_unreadable(name, failure)).is_ok()
    }

    fn add_unreadable(&mut self, name: &str, failure: &Failure) {
        let error = failure.to_string();
        let reason = error.strip_prefix(&format!("{name}: ")).unwrap_or(&error);
        cli::errln!("Cannot read {name}: {reason}");
        self.unreadable.push((name.to_owned(), reason.to_owned()));
    }

    fn open(&mut self, files: &Files) -> Opened {
        let name = &files.name;
        if files.is_set_aside {
            let Some(database) = Directory::without_log(files) else {
                return self
                    .add_without_log(files, &"it is damaged, or no log beside it says which member it is".into());
            };
            self.add(name, Ok(database), Content::Directory);
            return Opened::Done;
        }
        let after_damage = |failure: Failure| {
            let Some(directory) = Directory::after_damage(files) else { return Err(failure) };
            cli::errln!("The log of {name} is damaged ({failure}), but its database has the entries of that part");
            Ok(directory)
        };
        let directory = match Directory::read(files).or_else(after_damage) {
            Ok(directory) => directory,
            Err(failure) => return self.add_without_log(files, &failure),
        };
        match directory.open_state() {
            Ok(state) if directory.has_replaced_tail(&state) => {
                self.add_without_log(files, &"a later leader has replaced the end of its log".into())
            }
            Ok(state) => match directory.reaches(state.consistent().index) {
                Ok(()) => Opened::Sound(directory, Box::new(state)),
                Err(failure) => self.add_without_log(files, &failure),
            },
            Err(Unusable::Damaged(why)) => self.open_damaged(directory, why),
            Err(Unusable::Foreign(why)) => Opened::DamagedDatabase(directory, DatabaseFault { why, revision_min: 0 }),
            Err(Unusable::Other(failure)) => {
                self.add_unreadable(name, &failure);
                Opened::Done
            }
        }
    }

    /// What can still be read of the database shows whether the log has all its writes.
    fn open_damaged(&mut self, directory: Directory, why: String) -> Opened {
        let (files, is_log_whole) = (&directory.files, directory.is_log_whole());
        let file = files.db.exists().then(|| open_damaged(files).ok()).flatten();
        // Beside a log that is whole, an index beyond its end is part of the damage, unless checksums confirm it.
        let applied = file.as_ref().filter(|file| file.is_verified() || !is_log_whole).map(DamagedFile::applied);
        if let Err(failure) = directory.reaches(applied.map_or(0, |applied| applied.index)) {
            return self.add_without_log(files, &failure);
        }
        // Records that can't be listed show nothing.
        let revision_min = file.and_then(|file| file.revision_min().ok()).unwrap_or(0);
        // Of such a database, not even the last commit may be left.
        if revision_min == 0 && files.db.exists() && !is_log_whole {
            self.doubtful_logs.insert(directory.name());
        }
        Opened::DamagedDatabase(directory, DatabaseFault { why, revision_min })
    }

    /// The directory counts as unreadable even if its database is added, because its log may have had more.
    fn add_without_log(&mut self, files: &Files, failure: &Failure) -> Opened {
        self.add_unreadable(&files.name, failure);
        if let Some(database) = Directory::without_log(files) {
            self.add(&files.name, Ok(database), Content::Directory);
        }
        Opened::WithoutLog
    }

    /// Takes the place of the directory's database, if that was added alone. The directory still counts as unreadable.
    fn add_salvaged(&mut self, files: &Files, whole_log: Option<&Directory>, is_only_source: bool, scratch: &Path) {
        if !files.db.exists() {
            return;
        }
        let salvaged = scratch_dir(scratch)
            .map_err(Failure::from)
            .and_then(|dir| Ok((salvage(files, whole_log, is_only_source, dir.path())?, dir)));
        let ((summary, replayed), scratch) = match salvaged {
            Ok(salvaged) => salvaged,
            Err(failure) => return cli::errln!("Cannot salvage {}: {failure}", files.name),
        };
        if let Some(position) = self.summaries.iter().position(|other| other.name == files.name) {
            self.summaries.remove(position);
            self.contents.remove(position);
        }
        self.summaries.push(summary);
        self.contents.push(Content::Directory(replayed));
        self.scratch_dirs.push(scratch);
    }

    /// The directory still counts as unreadable.
    fn add_log_alone(&mut self, directory: &Directory, scratch: &Path) {
        let scratch = scratch_dir(scratch).map_err(Failure::from);
        match scratch.and_then(|dir| Ok((salvage_log(directory, dir.path())?, dir))) {
            Ok((salvaged, scratch)) => {
                self.add(&directory.name(), Ok(salvaged), Content::Directory);
                self.scratch_dirs.push(scratch);
            }
            Err(failure) => cli::errln!("Cannot salvage the log of {}: {failure}", directory.name()),
        }
    }

    /// Nothing shows that an unverified database is right, so its log is applied to a verified one, if it continues that.
    fn prefer_verified(&mut self, unverified: &Directory, verified: &[Directory], scratch: &Path) {
        let Some(position) = self.summaries.iter().position(|summary| summary.name == unverified.name()) else {
            return;
        };
        for base in verified {
            if let Ok(Some(Combined::Replayed(mut summary, replayed))) =
                combine(unverified, Base::Directory(base), scratch)
            {
                let is_same = matches!(&self.contents[position], Content::Directory(own) if own.content_hash == replayed.content_hash);
                if unverified.files.is_refuted || !is_same {
                    self.differing.insert(unverified.name());
                    summary.warnings.push(format!("{REFUTED}; keep its directory"));
                }
                summary
                    .warnings
                    .push(format!("is unverified, so its log is applied to the database of {}", base.name()));
                (self.summaries[position], self.contents[position]) = (*summary, Content::Directory(replayed));
                return;
            }
        }
    }

    /// The databases to which a log may be applied, with their names.
    fn bases<'a>(&'a self, directories: impl IntoIterator<Item = &'a Directory>) -> Vec<(String, Base<'a>)> {
        let of_directory =
            |directory: &'a Directory| (format!("the database of {}", directory.name()), Base::Directory(directory));
        let of_archive = |content: &'a Content| match content {
            Content::Archive(archive) => Some(("the archive".to_owned(), Base::Archive(archive))),
            Content::Directory(_) | Content::Member(_) => None,
        };
        directories.into_iter().map(of_directory).chain(self.contents.iter().filter_map(of_archive)).collect()
    }

    /// Applies the log of an unverified source to each database, and compares the results with that of the source. A
    /// database that the log does not continue, or that can't be read now, says nothing.
    pub fn witnesses(&self, position: usize, scratch: &Path) -> Witnesses {
        let source = &self.summaries[position];
        let mut witnesses = Witnesses::default();
        let directory = self.sound.iter().chain(&self.damaged).find(|directory| directory.name() == source.name);
        let Some((directory, own_hash)) = directory.zip(source.content_hash) else { return witnesses };
        let mut votes = BTreeSet::new();
        for (name, base) in self.bases(&self.sound) {
            let (member_id, hash) = match base {
                Base::Directory(own) if own.name() == source.name => (Some(own.log.identity.node_id), Some(own_hash)),
                Base::Directory(other) => (Some(other.log.identity.node_id), hash_with(directory, base, scratch)),
                Base::Archive(_) | Base::Empty => (None, hash_with(directory, base, scratch)),
            };
            // Copies of one member's directory have one vote.
            match hash.filter(|hash| votes.insert((member_id, *hash))) {
                Some(hash) if hash == own_hash => witnesses.agreeing.push(name),
                Some(_) => witnesses.differing.push(name),
                None => {}
            }
        }
        witnesses
    }

    /// Adds the directory with the first database that its log continues.
    fn add_damaged(
        &mut self,
        damaged: &Directory,
        DatabaseFault { why, revision_min }: &DatabaseFault,
        sound: &[Directory],
        scratch: &Path,
    ) -> Result<(), Failure> {
        let scratch = scratch_dir(scratch)?;
        let mut bases = vec![(LOG_ALONE.to_owned(), Base::Empty)];
        bases.extend(self.bases(sound));
        let mut outcomes = bases.into_iter().map(|(name, base)| (name, combine(damaged, base, scratch.path())));
        let found = outcomes.find_map(|(name, outcome)| Some((name, outcome.transpose()?)));
        drop(outcomes);
        let Some((base, combined)) = found else {
            return Err(
                format!("its log continues no other source; {}", writes_at_risk(damaged, &self.summaries)).into()
            );
        };
        match combined? {
            Combined::NothingNew => {
                cli::errln!("Leaving out {}: its database is damaged, and {base} is ahead of its log", damaged.name())
            }
            // For example, the database came from a snapshot, and the log was begun beside it.
            Combined::Replayed(summary, _) if summary.revision < *revision_min => {
                let revision = summary.revision;
                return Err(format!("it has revision {revision_min}, but {base} leads only to {revision}").into());
            }
            Combined::Replayed(mut summary, replayed) => {
                summary.warnings.push(format!("has a damaged database ({why}), so its state is rebuilt from {base}"));
                summary.warnings.extend((base == LOG_ALONE && *revision_min == 0).then(|| NOT_IN_LOG.to_owned()));
                self.summaries.push(*summary);
                self.contents.push(Content::Directory(replayed));
                self.scratch_dirs.push(scratch);
            }
        }
        Ok(())
    }
}

fn inspect_archive(url: &str, flags: &Values) -> Result<(Summary, Archive), Failure> {
    let mut archive = ctl_common::archive::open(url, flags).map_err(|exit| exit.message.unwrap_or_default())?;
    let (newest, highest) = (archive.newest()?, archive.highest_revision()?);
    let gap = archive.end_at_gap()?.then(|| match highest > newest.revision {
        true => format!("has a gap, after which revisions up to {highest} are lost"),
        false => "ends with a damaged object, whose changes are lost".to_owned(),
    });
    let summary = Summary {
        name: archivestore::display_url(url),
        kind: Kind::Archive { time: newest.time().to_string() },
        cluster_id: archive.cluster_id(),
        voters: Default::default(),
        commit_index: newest.index,
        commit_term: newest.term,
        commit_revision: newest.revision,
        tail_terms: Vec::new(),
        revision: newest.revision,
        is_verified: false,
        content_hash: None,
        losses: Default::default(),
        warnings: gap.into_iter().collect(),
    };
    Ok((summary, archive))
}

fn tls_connector(flags: &Values) -> Result<Option<tls::Connector>, Exit> {
    let (cert, key, trusted_ca) = (flags.get(CERT).into(), flags.get(KEY).into(), flags.get(CACERT).into());
    let settings = tls::Settings { cert, key, trusted_ca, ..tls::Settings::default() };
    let connector = (settings != tls::Settings::default()).then(|| client::connector(&settings));
    connector.transpose().map_err(|error| Exit::bad_args(error.to_string()))
}
