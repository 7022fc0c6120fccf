//! Starts suites and waits for them.
//!
//! Each suite runs under `supervise.sh`, which ends it as soon as a pipe from this program closes. So one mechanism
//! serves for a timeout, for Ctrl-C and for any other end of the runner.

use super::machine::Machine;
use super::suite::{Form, Load, Need, Suite};
use super::verdict::{Cost, End, Outcome};
use crate::{BoxError, cargo, root};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::{ChildStdin, Command, Output, Stdio};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};

type Ended = (&'static str, io::Result<Output>);

pub struct Processes<'a> {
    machine: &'a Machine,
    running: BTreeMap<&'static str, Running>,
    sender: Sender<Ended>,
    ended: Receiver<Ended>,
}

struct Running {
    began: Instant,
    timeout: Duration,
    /// `None` after the timeout.
    pipe: Option<ChildStdin>,
}

impl<'a> Processes<'a> {
    pub fn new(machine: &'a Machine) -> Processes<'a> {
        let (sender, ended) = mpsc::channel();
        Processes { machine, running: BTreeMap::new(), sender, ended }
    }

    pub fn start(&mut self, suite: &Suite, form: &Form) -> Result<(), BoxError> {
        let (name, needs, script) = (suite.name, suite.needs_of(form), self.machine.expand(form.command));
        let mut log = File::create(self.machine.log(name))?;
        script.lines().try_for_each(|line| writeln!(log, "$ {}", line.trim()))?;
        let unshare = self.machine.unshare.filter(|_| !needs.contains(&Need::Registry));

        let mut command = Command::new(root().join("xtask/src/test/supervise.sh"));
        command.arg(self.machine.scratch(name, &needs)).arg(self.machine.logs.join(name));
        command.args(priority(suite, form.load));
        if let Some(unshare) = unshare {
            command.args(unshare).arg("xtask/src/test/enter.sh");
        }
        command.args(["bash", "-euo", "pipefail", "-c", &format!(". tests/environment\n{script}")]);
        // Its default depends on TMPDIR, which is another in the suite.
        command.env("QUORATE_CACHE", &self.machine.cache);
        // Scripts look for Cargo's output there, and don't read its configuration.
        if self.machine.target != root().join("target") {
            command.env("CARGO_TARGET_DIR", &self.machine.target);
        }
        cargo::forget_own_package(&mut command);
        // In a group of its own, the supervisor survives Ctrl-C and can clean up.
        command.current_dir(root()).process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log);
        let mut child = command.spawn()?;

        self.running.insert(name, Running { began: Instant::now(), timeout: form.timeout(), pipe: child.stdin.take() });
        let sender = self.sender.clone();
        // The send fails only if the runner is ending.
        std::thread::spawn(move || sender.send((name, child.wait_with_output())).is_ok());
        Ok(())
    }

    pub fn wait_for_one(&mut self) -> Result<Outcome, BoxError> {
        let (name, output) = loop {
            if let Ok(ended) = self.ended.recv_timeout(Duration::from_secs(1)) {
                break ended;
            }
            for running in self.running.values_mut().filter(|running| running.began.elapsed() > running.timeout) {
                running.pipe = None;
            }
        };
        let (output, running) = (output?, self.running.remove(name).expect("a running suite"));
        let end = if running.pipe.is_some() { End::Exited(output.status.code().unwrap_or(-1)) } else { End::TimedOut };
        // A supervisor that was killed has printed nothing.
        let processor_ms = String::from_utf8_lossy(&output.stdout).trim().parse().unwrap_or(0);
        let cost = Cost { elapsed: running.began.elapsed(), processor: Duration::from_millis(processor_ms) };
        let log = std::fs::read(self.machine.log(name))?;
        Ok(Outcome::of_run(name, end, &String::from_utf8_lossy(&log), cost))
    }
}

/// The words before a command that set its priority. Other suites wait for a build, so it ranks above the other work in
/// the background.
fn priority(suite: &Suite, load: Load) -> &'static [&'static str] {
    match load {
        Load::Background if suite.is_build() => &["nice", "-n", "19"],
        Load::Background => &["chrt", "--idle", "0"],
        Load::Percent(_) | Load::Alone => &[],
    }
}
