//! Starts suites and waits for them.
//!
//! Each suite runs under `supervise.sh`, which ends it as soon as a pipe from this program closes. So one mechanism
//! serves for a timeout, for Ctrl-C and for any other end of the runner.
//!
//! Each suite is also a session. Where Linux groups processes by session (sched(7), "autogroup"), a suite with hundreds of
//! threads then can't starve one with few.

use super::cost::Cost;
use super::cpu::{self, Availability};
use super::machine::Machine;
use super::suite::{Form, Load, Need, Suite};
use super::verdict::{End, Outcome};
use crate::{BoxError, cargo, root};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::process::{ChildStdin, Command, Output, Stdio};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};

const TICK: Duration = Duration::from_secs(1);

type Ended = (&'static str, io::Result<Output>);

pub struct Processes<'a> {
    machine: &'a Machine,
    running: BTreeMap<&'static str, Running>,
    sender: Sender<Ended>,
    ended: Receiver<Ended>,
    pub availability: Availability,
}

struct Running {
    pid: u32,
    nice: i8,
    /// The most that its processes were seen to have used. The supervisor misses those that nobody waits for.
    cpu_ms: u64,
    began: Instant,
    timeout: Duration,
    /// `None` after the timeout.
    pipe: Option<ChildStdin>,
}

impl<'a> Processes<'a> {
    pub fn new(machine: &'a Machine) -> Processes<'a> {
        let (sender, ended) = mpsc::channel();
        let availability = Availability::default();
        let mut processes = Processes { machine, running: BTreeMap::new(), sender, ended, availability };
        // The first suites, too, must start by what the neighbours leave.
        processes.observe();
        std::thread::sleep(TICK);
        processes.observe();
        processes
    }

    pub fn start(&mut self, suite: &Suite, form: &Form, timeout: Duration) -> Result<(), BoxError> {
        let (name, needs, script) = (suite.name, suite.needs_of(form), self.machine.expand(form.command));
        let mut log = File::create(self.machine.log(name))?;
        script.lines().try_for_each(|line| writeln!(log, "$ {}", line.trim()))?;
        let unshare = self.machine.unshare.filter(|_| !needs.contains(&Need::Registry));

        let mut command = Command::new("setsid");
        command.arg("xtask/src/test/supervise.sh");
        command.arg(self.machine.scratch(name, &needs)).arg(self.machine.logs.join(name));
        let nice = nice(suite, form.load);
        // Without the right to raise the priority, `nice` warns and runs the command.
        command.args(["nice", "-n", &nice.to_string()]);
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
        // In a session of its own, the supervisor survives Ctrl-C and can clean up.
        command.current_dir(root()).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log);
        let mut child = command.spawn()?;

        let pipe = child.stdin.take();
        self.running.insert(name, Running { pid: child.id(), nice, cpu_ms: 0, began: Instant::now(), timeout, pipe });
        let sender = self.sender.clone();
        // The send fails only if the runner is ending.
        std::thread::spawn(move || sender.send((name, child.wait_with_output())).is_ok());
        Ok(())
    }

    /// Waits a moment, and returns the outcome of a suite that has ended meanwhile.
    pub fn poll(&mut self) -> Result<Option<Outcome>, BoxError> {
        let Ok((name, output)) = self.ended.recv_timeout(TICK) else {
            self.observe();
            return Ok(None);
        };
        let (output, running) = (output?, self.running.remove(name).expect("a running suite"));
        let end = if running.pipe.is_some() { End::Exited(output.status.code().unwrap_or(-1)) } else { End::TimedOut };
        // A supervisor that was killed has printed nothing.
        let cpu_ms = String::from_utf8_lossy(&output.stdout).trim().parse().unwrap_or(0).max(running.cpu_ms);
        let cost = Cost { secs: running.began.elapsed().as_secs() + 1, cpu_secs: cpu_ms.div_ceil(1000) };
        let log = std::fs::read(self.machine.log(name))?;
        Ok(Some(Outcome::of_run(name, end, &String::from_utf8_lossy(&log), cost)))
    }

    /// Measures the use of the CPU, gives new sessions their suite's priority, and ends suites that are overdue.
    fn observe(&mut self) {
        let processes = cpu::processes();
        if let Some(idle) = cpu::idle_ticks() {
            self.availability.observe(Instant::now(), idle + cpu::ticks(&cpu::tree(&processes, std::process::id())));
        }
        for running in self.running.values_mut() {
            let tree = cpu::tree(&processes, running.pid);
            running.cpu_ms = running.cpu_ms.max(10 * cpu::ticks(&tree));
            // `nice` ranks a process only within its session, and programs such as browsers start their own.
            for leader in tree.iter().filter(|process| process.leads_session && running.nice != 0) {
                // The process may have ended, the kernel may lack the file, and only root may raise a priority.
                std::fs::write(format!("/proc/{}/autogroup", leader.pid), running.nice.to_string()).ok();
            }
            if running.began.elapsed() > running.timeout {
                running.pipe = None;
            }
        }
    }
}

/// Other suites wait for a build, so it ranks above the other work in the background. That does not get the lowest
/// priority, with which busy neighbours would stop it.
fn nice(suite: &Suite, load: Load) -> i8 {
    match load {
        Load::Alone => -15,
        Load::Shared => 0,
        Load::Background if suite.is_build() => 7,
        Load::Background => 12,
    }
}
