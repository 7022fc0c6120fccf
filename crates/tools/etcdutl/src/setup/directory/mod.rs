//! A cluster's directory on the operator's machine.
//!
//! ```text
//! operator/       cluster.yml, restores.yml, root's certificate and context, the bucket's credentials, and copies of the secrets
//! operator/ca/    the CAs of all generations, with their keys
//! members/NAME/   all that one machine needs
//! users/NAME/     all that one application needs
//! ```

mod issuing;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs::{self, File, Permissions, TryLockError};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use cli::exit::Exit;
use ctl_common::contexts;
use serde::{Deserialize, Serialize};
use tls::UnixTime;

pub use self::issuing::Reissue;
use super::certificates::{CA_DAYS, Ca};
use super::credentials::Credentials;
use super::files::{self, Files, PUBLIC, SECRET, failed};
use super::member_config::{self, Member};
use super::names::{self, Machine};
use super::payload::{FORMER_TOKENS, Payload};
use super::rounds::{Port, Stage};

pub const CAS: &str = "operator/ca";
pub const ROOT_PASSWORD: &str = "root-password";
pub const ARCHIVE_KEY: &str = "archive.key";
const RECORD: &str = "operator/cluster.yml";
/// With more, nearly every command would have to extend the CAs.
const CERTIFICATE_DAYS_MAX: u16 = CA_DAYS / 2;

pub struct Archive {
    pub url: String,
    pub is_directory: bool,
    pub credentials: Option<Credentials>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
struct Record {
    name: String,
    certificate_days: u16,
    ca: Stage,
}

pub struct Directory {
    pub files: Files,
    /// There is at least one.
    pub members: Vec<Member>,
    /// Their names and directories.
    pub users: Vec<(String, PathBuf)>,
    record: Record,
    now: UnixTime,
    notes: RefCell<BTreeSet<String>>,
    _lock: Option<File>,
}

impl Directory {
    /// The last component of the path is the cluster's name.
    pub fn create(
        path: &Path,
        machines: &[Machine],
        archive: Option<&Archive>,
        now: UnixTime,
    ) -> Result<Directory, Exit> {
        let name = path.file_name().unwrap_or(path.as_os_str()).to_string_lossy().into_owned();
        Directory::create_with(path, &name, now, |draft| draft.fill(machines, archive))
    }

    /// The directory appears complete or not at all.
    pub fn create_with(
        path: &Path,
        name: &str,
        now: UnixTime,
        fill: impl FnOnce(&mut Directory) -> Result<(), Exit>,
    ) -> Result<Directory, Exit> {
        names::check_cluster(name)?;
        if fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_some()) {
            return Err(Exit::error(format!(
                "{} exists, and nothing is overwritten; 'etcdutl cluster' adds members and users, and renews certificates",
                path.display()
            )));
        }
        let parent = files::parent(path);
        let not_created = |error| failed("create", path, &error);
        files::create_directory(parent).map_err(not_created)?;
        let scratch = tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir_in(parent);
        let mut scratch = scratch.map_err(not_created)?;
        let record = Record { name: name.to_owned(), certificate_days: 365, ca: Stage::FIRST };
        let mut draft = Directory::empty(scratch.path(), record, now, Some(lock(scratch.path())?));
        fill(&mut draft)?;
        // Nobody has seen the drafts of the files.
        fs::remove_dir_all(draft.files.root.join(files::PREVIOUS))?;
        // This fails if somebody has put a file there meanwhile.
        fs::rename(scratch.path(), path).map_err(not_created)?;
        scratch.disable_cleanup(true);
        File::open(parent).and_then(|parent| parent.sync_all()).map_err(not_created)?;
        drop(draft);
        Directory::open(path, now)
    }

    pub fn open(path: &Path, now: UnixTime) -> Result<Directory, Exit> {
        Directory::load(path, now, Some(lock(path)?))
    }

    /// For a command that writes nothing, and so must not keep others waiting.
    pub fn open_to_read(path: &Path, now: UnixTime) -> Result<Directory, Exit> {
        Directory::load(path, now, None)
    }

    fn load(path: &Path, now: UnixTime, lock: Option<File>) -> Result<Directory, Exit> {
        let mut directory = Directory::empty(path, read_record(path)?, now, lock);
        let members = path.join("members");
        for name in files::subdirectories(&members)? {
            // An interrupted addition leaves a directory without this file.
            if members.join(&name).join(member_config::FILE).try_exists()? {
                let member = Member::read(&members.join(name))?;
                if let Some(twin) = directory.members.iter().find(|other| other.name == member.name) {
                    let [one, other] = [&twin.path, &member.path].map(|path| path.display());
                    return Err(Exit::error(format!("{one} and {other} are both for {}; move one away", member.name)));
                }
                directory.members.push(member);
            }
        }
        if directory.members.is_empty() {
            return Err(Exit::error(format!("{} has no member; copy their directories back", members.display())));
        }
        let key = directory.ca_pair(Port::Client, directory.stage().issuer()).key;
        let is_shared = |path: &Path| fs::metadata(path).is_ok_and(|found| found.permissions().mode() & 0o077 != 0);
        if is_shared(path) && is_shared(&key) {
            cli::errln!("warning: other users may read the keys in {}; use chmod -R go= on it", path.display());
        }
        let users = path.join("users");
        let found = files::subdirectories(&users)?;
        directory.users = found.iter().filter_map(|name| Some((names::user_of(name)?, users.join(name)))).collect();
        Ok(directory)
    }

    pub fn operator(&self) -> PathBuf {
        self.files.root.join("operator")
    }

    pub fn name(&self) -> &str {
        &self.record.name
    }

    /// Fails unless all members have the same one.
    pub fn token(&self) -> Result<String, Exit> {
        let token = self.members[0].text(member_config::TOKEN);
        let is_shared = self.members.iter().all(|member| member.text(member_config::TOKEN) == token);
        token
            .filter(|_| is_shared)
            .ok_or_else(|| Exit::error(format!("all members need the same {}", member_config::TOKEN)))
    }

    /// The number tells clusters of the same name apart.
    pub fn new_token(&self) -> Result<String, Exit> {
        Ok(format!("{}-{:08x}", self.record.name, u32::from_le_bytes(files::random()?)))
    }

    pub fn stage(&self) -> Stage {
        self.record.ca
    }

    /// Makes the members those of the cluster with this token. Machines with the former one will set their data aside.
    pub fn change_cluster(&mut self, former_token: &str, token: &str, archive_url: Option<&str>) -> Result<(), Exit> {
        for member in &mut self.members {
            let path = member.path.join(FORMER_TOKENS);
            let tokens = if path.try_exists()? { files::read(&path)? } else { String::new() };
            let others = tokens.lines().filter(|other| ![former_token, token].contains(other));
            let tokens: String = others.chain([former_token]).map(|token| format!("{token}\n")).collect();
            self.files.write(&path, tokens, PUBLIC)?;
            member.config = member_config::for_successor(&member.config, token, archive_url)?;
            self.files.write(&member.path.join(member_config::FILE), &member.config, PUBLIC)?;
        }
        self.update_endpoints()?;
        self.store_payloads()
    }

    /// The new member gets the settings and secrets of the first one, with all that the operator has changed in them.
    pub fn add_member(&mut self, machine: &Machine) -> Result<(), Exit> {
        let path = self.member_path(machine);
        let collides =
            |member: &&Member| member.name == machine.name || member.host() == machine.host || member.path == path;
        match self.members.iter().find(collides) {
            Some(same) if same.name == machine.name && same.host() == machine.host => Ok(()),
            Some(other) => Err(Exit::error(format!(
                "there is a member {} at {}; if that machine is gone for good, delete {} first",
                other.name,
                other.host(),
                other.path.display()
            ))),
            None => {
                let member = self.write_member(machine, &self.members[0].config, &self.members[0].path)?;
                self.members.push(member);
                self.members.sort_by(|one, other| one.path.cmp(&other.path));
                Ok(())
            }
        }
    }

    /// The files of other members that this one lacks, although its settings name them. They may be private to a machine, so
    /// only the operator copies them.
    pub fn missing_files(&self, member: &Member) -> BTreeSet<String> {
        let entries = self.members.iter().flat_map(|other| fs::read_dir(&other.path).into_iter().flatten().flatten());
        let names = entries
            .filter(|entry| entry.path().is_file())
            .map(|entry| entry.file_name().to_string_lossy().into_owned());
        names.filter(|name| member.config.contains(name) && !member.path.join(name).exists()).collect()
    }

    /// Returns the user's directory.
    pub fn add_user(&mut self, user: &str) -> Result<PathBuf, Exit> {
        let path = self.files.root.join("users").join(names::user_directory(user)?);
        if self.users.iter().all(|(name, _)| name != user) {
            self.users.push((user.to_owned(), path.clone()));
        }
        Ok(path)
    }

    /// Records a stage, after creating the CAs that are new in it.
    pub fn enter(&mut self, stage: Stage) -> Result<(), Exit> {
        let newest = *stage.involved().end();
        for port in Port::BOTH {
            let pair = self.ca_pair(port, newest);
            if !pair.cert.try_exists()? {
                Ca::create(&self.files, &pair, &self.ca_name(port, newest), self.now)?;
            }
        }
        self.record.ca = stage;
        let text = format!(
            "# For `etcdutl cluster`. You may change certificate-days.\n{}",
            yaml_serde::to_string(&self.record)?
        );
        self.files.write(&self.files.root.join(RECORD), &text, PUBLIC)
    }

    /// Brings the lists of endpoints in line with the members, some of which the operator may have deleted.
    pub fn update_endpoints(&self) -> Result<(), Exit> {
        let endpoints: Vec<String> =
            self.members.iter().map(|member| member.urls(Port::Client)[0].to_string()).collect();
        for member in &self.members {
            self.write_with(
                &member.path.join(member_config::FILE),
                &member.config,
                "join",
                endpoints.join(",").into(),
            )?;
        }
        for path in [&self.operator()].into_iter().chain(self.users.iter().map(|(_, path)| path)) {
            let context = path.join(contexts::FILE);
            let text =
                if context.try_exists()? { files::read(&context)? } else { include_str!("../context.yml").to_owned() };
            self.write_with(&context, &text, "endpoints", endpoints.clone().into())?;
        }
        Ok(())
    }

    fn store_payloads(&self) -> Result<(), Exit> {
        self.members.iter().try_for_each(|member| Payload::of(self, member)?.store(self, member))
    }

    /// Gives root's context the cluster's name, unless that is taken. Returns what `--context` needs to find it.
    pub fn register_context(&self) -> String {
        match contexts::register(&self.record.name, &self.operator().join(contexts::FILE)) {
            Ok(()) => self.record.name.clone(),
            Err(why) => {
                let path = self.operator().display().to_string();
                cli::errln!(
                    "warning: use --context {path} for this cluster, not --context {}: {why}",
                    self.record.name
                );
                path
            }
        }
    }

    fn empty(path: &Path, record: Record, now: UnixTime, lock: Option<File>) -> Directory {
        Directory {
            files: Files::new(path),
            members: Vec::new(),
            users: Vec::new(),
            record,
            now,
            notes: RefCell::default(),
            _lock: lock,
        }
    }

    fn fill(&mut self, machines: &[Machine], archive: Option<&Archive>) -> Result<(), Exit> {
        self.enter(Stage::FIRST)?;
        let operator = self.operator();
        let password = format!("{:032x}\n", u128::from_le_bytes(files::random()?));
        self.files.write(&operator.join(ROOT_PASSWORD), &password, SECRET)?;
        if let Some(archive) = archive {
            self.files.write(&operator.join(ARCHIVE_KEY), ::archive::Key::new(files::random()?).to_text(), SECRET)?;
            if let Some(credentials) = &archive.credentials {
                credentials.import(&self.files, &operator, |path| path.is_relative() || path.is_file())?;
            }
        }
        let token = self.new_token()?;
        let model = member_config::shared(
            &self.record.name,
            &token,
            machines.len(),
            archive.map(|archive| archive.url.as_str()),
        )?;
        self.members =
            machines.iter().map(|machine| self.write_member(machine, &model, &operator)).collect::<Result<_, _>>()?;
        self.members.sort_by(|one, other| one.path.cmp(&other.path));
        self.update(Reissue::Invalid)
    }

    fn write_member(&self, machine: &Machine, model: &str, secrets: &Path) -> Result<Member, Exit> {
        let config = member_config::for_machine(model, machine)?;
        let path = self.member_path(machine);
        // Credentials that the operator has put only among a member's files are not copied by an update.
        let own_credentials = Credentials::read(self)?.is_none().then_some(super::credentials::FILE);
        for name in [ROOT_PASSWORD, ARCHIVE_KEY, "client-ca.pem", "peer-ca.pem"].into_iter().chain(own_credentials) {
            if secrets.join(name).try_exists()? {
                self.files.write(&path.join(name), files::read(&secrets.join(name))?, SECRET)?;
            }
        }
        self.files.write(&path.join(member_config::FILE), &config, PUBLIC)?;
        Member::read(&path)
    }

    /// Writes a YAML text with one value changed.
    fn write_with(&self, path: &Path, text: &str, key: &str, value: serde_json::Value) -> Result<(), Exit> {
        let in_file =
            |exit: Exit| Exit { message: exit.message.map(|why| format!("{}: {why}", path.display())), ..exit };
        let changed = member_config::set(text, key, value).map_err(in_file)?;
        // An unchanged file keeps the encoding that its editor has given it.
        if changed == text && path.exists() { Ok(()) } else { self.files.write(path, changed, PUBLIC) }
    }

    /// Prints each note once, although a command may update the files twice.
    pub fn note(&self, text: String) {
        if self.notes.borrow_mut().insert(text.clone()) {
            cli::errln!("note: {text}");
        }
    }

    fn member_path(&self, machine: &Machine) -> PathBuf {
        self.files.root.join("members").join(&machine.name)
    }
}

fn read_record(directory: &Path) -> Result<Record, Exit> {
    let file = directory.join(RECORD);
    if !file.try_exists()? {
        return Err(Exit::error(format!(
            "{} is no directory of 'etcdutl init': it lacks {RECORD}",
            directory.display()
        )));
    }
    let invalid = |why: String| Exit::error(format!("{}: {why}", file.display()));
    let record: Record = yamltext::from_str(&files::read(&file)?).map_err(|error| invalid(error.to_string()))?;
    if !(1..=CERTIFICATE_DAYS_MAX).contains(&record.certificate_days) {
        return Err(invalid(format!("certificate-days must be from 1 to {CERTIFICATE_DAYS_MAX}")));
    }
    Ok(record)
}

fn lock(path: &Path) -> Result<File, Exit> {
    let directory = File::open(path).map_err(|error| failed("open the cluster's directory", path, &error))?;
    match directory.try_lock() {
        Err(TryLockError::WouldBlock) => Err(Exit::error(format!("another etcdutl is working on {}", path.display()))),
        // Some network file systems can't lock a directory. Replaced files are kept there too.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(directory),
    }
}
