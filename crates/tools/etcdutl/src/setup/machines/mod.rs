//! The machines of a cluster, and what can be done on them.

mod session;
mod share;

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use archive::store::Store;
use cli::TypedFlag;
use cli::exit::Exit;

pub use self::session::{Failure, Session};
use super::member_config::{self, Member};
use super::payload::Payload;

pub const SSH_USER: TypedFlag<String> = TypedFlag::new(
    "ssh-user",
    "",
    "log in as this user: root, or one whose sudo needs no password (default: as ssh would)",
);

/// The exit code of `install.sh` if the files are the cause of a refusal.
const REFUSED: Option<u8> = Some(3);
const LOCKED: Option<u8> = Some(4);

/// The machine of a member.
pub struct Machine {
    pub name: String,
    pub host: String,
    pub data_dir: String,
    /// Fails with the reason why it can't be reached.
    session: Result<Arc<Session>, String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Access {
    Read,
    /// Keeps other operators off the machines.
    Change,
}

pub struct Facts {
    /// The machine's time in seconds since 1970.
    pub clock: i64,
    pub service: Service,
    /// What the member has last told systemd, such as what it waits for.
    pub status_text: String,
    /// If a restore keeps the member from starting, the note that it has left.
    pub fence: Option<String>,
    /// The token of the cluster for which the member was stopped.
    pub fence_token: String,
    /// That of the cluster whose restored data waits here; empty if none does.
    pub staged_token: String,
    pub has_data: bool,
    pub free_bytes: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Service {
    Stopped,
    /// It has not served clients since its start.
    Starting,
    Running,
}

/// What an installation would do.
pub struct Changes {
    pub step: Step,
    /// Without those that only keep records.
    pub files: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Keep,
    Start,
    /// The member runs with outdated settings. The installation leaves the restart to its caller.
    Restart,
    /// Sets the data aside, which is another member's or from before a restore, and starts the member.
    Renew,
}

/// Why a machine does not take the files.
pub enum Obstacle {
    /// The files would do harm, and probably on the other machines too.
    Refusal(String),
    Other(String),
}

impl Obstacle {
    pub fn text(&self) -> &str {
        match self {
            Obstacle::Refusal(text) | Obstacle::Other(text) => text,
        }
    }
}

/// Connects in the order of the members, so that of two operators one gets all locks, and ssh asks one question at a time.
pub fn connect(members: &[Member], user: &str, access: Access) -> Result<Vec<Machine>, Exit> {
    let connect = |member: &Member| {
        let mut session = Session::open(member.host(), user).map(Arc::new);
        if let (Ok(open), Access::Change) = (&session, access) {
            match open.call("lock", &[]) {
                Ok(_) => {}
                Err(Failure { code: LOCKED, text }) => return Err(Exit::error(format!("{}: {text}", member.host()))),
                Err(failure) => session = Err(failure.text),
            }
        }
        let session = session.map_err(|why| format!("cannot be reached: {why}"));
        Ok(Machine { name: member.name.clone(), host: member.host().to_owned(), data_dir: member.data_dir(), session })
    };
    members.iter().map(connect).collect()
}

impl Machine {
    pub fn is_reached(&self) -> bool {
        self.session.is_ok()
    }

    /// Makes no further use of the machine.
    pub fn leave_out(&mut self, why: &str) {
        self.session = Err(format!("can't take its files: {why}"));
    }

    pub fn facts(&self) -> Result<Facts, String> {
        let output = self.text("facts", &[&self.data_dir])?;
        let facts: BTreeMap<&str, &str> = output.lines().filter_map(|line| line.split_once(' ')).collect();
        let fact = |name: &str| facts.get(name).map_or("", |value| value.trim());
        let garbled = |_| format!("its answer is not understood: {}", session::one_line(output.as_bytes()));
        Ok(Facts {
            clock: fact("clock").parse().map_err(garbled)?,
            service: match fact("ActiveState") {
                "inactive" | "failed" => Service::Stopped,
                "activating" => Service::Starting,
                _ => Service::Running,
            },
            status_text: session::one_line(fact("StatusText").as_bytes()),
            fence: facts.get("fenced").map(|note| (*note).to_owned()),
            fence_token: fact("fenced-for").to_owned(),
            staged_token: fact("staged").to_owned(),
            has_data: facts.contains_key("data"),
            free_bytes: fact("free").parse().map_err(garbled)?,
        })
    }

    /// Sends the files to a temporary directory, and asks `install.sh` what it would do with them.
    pub fn offer(&self, payload: &Payload, overrides: &[&str]) -> Result<Changes, Obstacle> {
        let session = self.session().map_err(Obstacle::Other)?;
        let check = || {
            session.call("clear", &[])?;
            for (name, content) in payload.files() {
                session.send("put", &[name], &mut &content[..], content.len() as u64)?;
            }
            session.call("install", &[&["--check"], overrides].concat())
        };
        let output = check().map_err(|Failure { code, text }| match code {
            REFUSED => Obstacle::Refusal(text),
            _ => Obstacle::Other(text),
        })?;
        let text = String::from_utf8_lossy(&output);
        let step = match text.lines().find_map(|line| line.strip_prefix("step ")) {
            Some("keep") => Step::Keep,
            Some("start") => Step::Start,
            Some("restart") => Step::Restart,
            Some("renew") => Step::Renew,
            _ => return Err(Obstacle::Other(format!("its answer is not understood: {}", session::one_line(&output)))),
        };
        let files = text.lines().filter_map(|line| line.strip_prefix("file "));
        Ok(Changes { step, files: files.filter(|name| !Payload::is_record(name)).map(str::to_owned).collect() })
    }

    /// Installs the files that were offered last.
    pub fn install(&self, overrides: &[&str]) -> Result<(), String> {
        self.text("install", overrides).map(drop)
    }

    /// Returns when the old process has ended.
    pub fn restart(&self) -> Result<(), String> {
        self.text("restart", &[]).map(drop)
    }

    pub fn installed_file(&self, name: &str) -> Result<Vec<u8>, String> {
        Ok(self.session()?.call("get_installed", &[name])?)
    }

    /// A top-level setting in the installed configuration whose value is a text.
    pub fn installed_setting(&self, key: &str) -> Option<String> {
        let config = usertext::decode_text(self.installed_file(member_config::FILE).ok()?).ok()?;
        Some(member_config::keys(&config).ok()?.get(key)?.as_str()?.to_owned())
    }

    /// Stops the member until it gets the files of the cluster with this token.
    pub fn fence(&self, token: &str, note: &str) -> Result<(), String> {
        self.text("fence", &[token, note]).map(drop)
    }

    /// Undoes [`Machine::fence`] and [`Machine::stage`].
    pub fn unfence(&self, token: &str, before: Service) -> Result<(), String> {
        let verb = if before == Service::Stopped { "stop" } else { "start" };
        self.text("unfence", &[&self.data_dir, token, verb]).map(drop)
    }

    /// The revision in the database of a stopped member, if that can be read.
    pub fn stored_revision(&self) -> Option<i64> {
        let status = self.text("stored_status", &[&self.data_dir]).ok()?;
        serde_json::from_str::<serde_json::Value>(&status).ok()?["revision"].as_i64()
    }

    /// Restores a snapshot beside the old data, with these flags of `snapshot restore`.
    pub fn stage(&self, token: &str, flags: &[String], snapshot: &mut dyn Read, length: u64) -> Result<(), String> {
        let arguments: Vec<&str> =
            [&self.data_dir[..], token].into_iter().chain(flags.iter().map(String::as_str)).collect();
        self.session()?.send("stage", &arguments, snapshot, length)?;
        Ok(())
    }

    /// A directory as the member on this machine sees it.
    pub fn share(&self, root: &Path) -> Option<Arc<dyn Store>> {
        let session = self.session.as_ref().ok()?.clone();
        Some(Arc::new(share::Share { session, root: root.to_string_lossy().into_owned() }))
    }

    fn session(&self) -> Result<&Session, String> {
        self.session.as_deref().map_err(String::clone)
    }

    fn text(&self, operation: &str, arguments: &[&str]) -> Result<String, String> {
        Ok(String::from_utf8_lossy(&self.session()?.call(operation, arguments)?).into_owned())
    }
}

/// The files that `install.sh` has installed on a host, by name.
pub fn fetch_installed(host: &str, user: &str) -> Result<BTreeMap<String, Vec<u8>>, String> {
    let session = Session::open(host, user)?;
    let names = String::from_utf8_lossy(&session.call("list_installed", &[])?).into_owned();
    // A name must not lead out of the directory that gets the file.
    let names = names.lines().filter(|name| !name.contains('/') && !name.starts_with('.'));
    names.map(|name| Ok((name.to_owned(), session.call("get_installed", &[name])?))).collect()
}
