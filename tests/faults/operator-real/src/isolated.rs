//! One run in a process with namespaces of its own. Actions and result pass through files in its folder.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};

use operator::parse_actions;
use serde_json::{Value, json};

use crate::backend::{AUTH_ENABLED, Processes};
use crate::campaign::Script;
use crate::options::{Generator, Options};
use crate::{BoxError, can_stop, procedures};

pub type Counts = BTreeMap<String, u64>;

/// What [`operator::Report`] says.
pub struct Verdict {
    /// The check and the detail.
    pub failure: Option<(String, String)>,
    pub counts: Counts,
    pub trace: String,
    pub actions_begun: usize,
}

/// The folder of a run. It is removed when this is dropped, unless `QUORATE_KEEP` is set.
pub struct Run {
    folder: PathBuf,
}

impl Run {
    pub fn new(title: &str) -> Result<Run, BoxError> {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let name = format!("quorate-operator-{}-{number}-{}", std::process::id(), title.replace(' ', "-"));
        let folder = std::path::absolute(std::env::temp_dir())?.join(name);
        fs::create_dir(&folder)?;
        Ok(Run { folder })
    }

    pub fn perform<A: Script>(&self, options: &Options, actions: &[A]) -> Result<Verdict, BoxError> {
        fs::write(self.folder.join("actions.txt"), A::format(actions))?;
        // The kernel ends all processes of the namespace with its first one, and that one with this program.
        let output = Command::new("setpriv")
            .args(["--pdeathsig=KILL", "unshare", "--net", "--mount", "--pid", "--kill-child", "--mount-proc"])
            .arg(std::env::current_exe()?)
            .args(options.programs.arguments())
            .args(options.for_replay(A::OPTIONS))
            .arg("--inside")
            .arg(&self.folder)
            .stdin(Stdio::null())
            .output()?;
        if !output.status.success() {
            let errors = String::from_utf8_lossy(&output.stderr);
            return Err(format!("the actions '{}' end with {}: {errors}", A::format(actions), output.status).into());
        }
        let mut result: Value = serde_json::from_slice(&fs::read(self.folder.join("result.json"))?)?;
        Ok(Verdict {
            failure: serde_json::from_value(result["failure"].take())?,
            counts: serde_json::from_value(result["counts"].take())?,
            actions_begun: serde_json::from_value(result["actions_begun"].take())?,
            trace: fs::read_to_string(self.folder.join("trace.txt"))?,
        })
    }

    /// Returns the folder, which stays. The data directories have ended with the namespaces.
    pub fn keep_logs(mut self) -> PathBuf {
        std::mem::take(&mut self.folder)
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        let is_kept = self.folder.as_os_str().is_empty() || std::env::var_os("QUORATE_KEEP").is_some();
        if !is_kept && let Err(error) = fs::remove_dir_all(&self.folder) {
            eprintln!("cannot remove {}: {error}", self.folder.display());
        }
    }
}

pub fn run_inside(options: &Options, folder: &Path) -> Result<(), BoxError> {
    // The run mounts over files in /etc and replaces the firewall's rules.
    if std::process::id() != 1 {
        return Err("--inside is only for the first process of new namespaces".into());
    }
    let text = fs::read_to_string(folder.join("actions.txt"))?;
    let judge = match options.generator {
        Generator::Actions => judge_actions,
        Generator::Procedures => procedures::judge,
        Generator::CanStop => can_stop::judge,
    };
    let Verdict { failure, counts, trace, actions_begun } = judge(options, folder, &text)?;
    let result = json!({"failure": failure, "counts": counts, "actions_begun": actions_begun});
    fs::write(folder.join("trace.txt"), trace + "\n")?;
    Ok(fs::write(folder.join("result.json"), result.to_string())?)
}

fn judge_actions(options: &Options, folder: &Path, text: &str) -> Result<Verdict, BoxError> {
    let mut processes = Processes::new(options, folder)?;
    let mut report = operator::run(&mut processes, &parse_actions(text)?);
    report.counts.extend(processes.has_enabled_auth().then_some((AUTH_ENABLED, 1)));
    Ok(Verdict {
        failure: report.failure.map(|failure| (failure.check.to_owned(), failure.detail)),
        counts: report.counts.into_iter().map(|(event, count)| (event.to_owned(), count)).collect(),
        trace: report.trace.join("\n"),
        actions_begun: report.actions_begun,
    })
}
