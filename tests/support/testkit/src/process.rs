//! Programs under test, and a child whose output is gathered while it runs, behind pipes or at a terminal.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use nonpoison::{Condvar, Mutex};
use regex::Regex;
use rustix::fs::{Mode, OFlags};
use rustix::process::Signal;
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};

const PAUSE: Duration = Duration::from_millis(10);

/// A program under test. Signals act on it as on one that a user starts, also if these tests were started in the background of a
/// script or by `nohup`: programs inherit which signals are ignored.
#[expect(unsafe_code, reason = "signal dispositions have no safe interface in the standard library")]
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    let reset = || {
        for signal in [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT, libc::SIGTERM] {
            // SAFETY: the default disposition runs no code of ours.
            unsafe { libc::signal(signal, libc::SIG_DFL) };
        }
        Ok(())
    };
    // SAFETY: between fork and exec only calls that are safe in a signal handler are allowed, of which `signal` is one.
    unsafe { command.pre_exec(reset) };
    command
}

/// What came out of a pipe so far.
#[derive(Default)]
struct Gathered {
    bytes: Mutex<(Vec<u8>, bool)>,
    more: Condvar,
}

impl Gathered {
    fn pump(self: &Arc<Self>, mut pipe: impl Read + Send + 'static) -> JoinHandle<()> {
        let gathered = self.clone();
        std::thread::spawn(move || {
            let mut buffer = [0; 65536];
            loop {
                // A pipe that cannot be read is at its end.
                let len = pipe.read(&mut buffer).unwrap_or(0);
                let mut bytes = gathered.bytes.lock();
                bytes.0.extend_from_slice(&buffer[..len]);
                bytes.1 = len == 0;
                gathered.more.notify_all();
                if len == 0 {
                    return;
                }
            }
        })
    }

    fn take(&self) -> Vec<u8> {
        self.bytes.lock().0.clone()
    }

    /// Waits until the text so far contains the pattern, or the pipe ends.
    fn wait(&self, pattern: &Regex, timeout: Duration) {
        let deadline = Instant::now() + timeout;
        let mut bytes = self.bytes.lock();
        while !pattern.is_match(&String::from_utf8_lossy(&bytes.0)) && !bytes.1 {
            let Some(left) = deadline.checked_duration_since(Instant::now()) else { return };
            bytes = self.more.wait_timeout(bytes, left);
        }
    }
}

/// How a child ended.
#[derive(Clone, Copy)]
pub enum End {
    Status(ExitStatus),
    Timeout,
}

impl End {
    /// As the transcripts write it: a number, `signal:INT`, `timeout`.
    pub fn name(self) -> serde_json::Value {
        match self {
            End::Timeout => "timeout".into(),
            End::Status(status) => match (status.code(), status.signal()) {
                (Some(code), _) => code.into(),
                (None, Some(signal)) => format!("signal:{}", signal_name(signal)).into(),
                (None, None) => "running".into(),
            },
        }
    }
}

const SIGNALS: [(Signal, &str); 6] = [
    (Signal::HUP, "HUP"),
    (Signal::INT, "INT"),
    (Signal::ABORT, "ABRT"),
    (Signal::KILL, "KILL"),
    (Signal::PIPE, "PIPE"),
    (Signal::TERM, "TERM"),
];

/// A signal by its name without `SIG`.
pub fn signal(name: &str) -> Result<Signal, String> {
    let found = SIGNALS.iter().find(|(_, known)| *known == name).map(|(signal, _)| *signal);
    found.ok_or_else(|| format!("unknown signal {name}"))
}

fn signal_name(number: i32) -> String {
    let found = SIGNALS.iter().find(|(signal, _)| signal.as_raw() == number);
    found.map_or_else(|| number.to_string(), |(_, name)| (*name).to_owned())
}

/// Sends a signal to a child that has not ended.
pub fn send(child: &mut Child, signal: Signal) {
    if matches!(child.try_wait(), Ok(None)) {
        // It may end between the question and the signal.
        let _ended = rustix::process::kill_process(rustix::process::Pid::from_child(child), signal);
    }
}

/// A running child.
pub struct Process {
    child: Child,
    stdin: Option<File>,
    out: Arc<Gathered>,
    err: Arc<Gathered>,
    pumps: Vec<JoinHandle<()>>,
}

impl Process {
    /// Starts it in a process group of its own, with `input` on its stdin, which stays open if asked to.
    pub fn start(command: &mut Command, input: Option<&str>, keep_open: bool) -> Result<Process, String> {
        let program = command.get_program().to_string_lossy().into_owned();
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0);
        let mut child = command.spawn().map_err(|error| format!("cannot start {program}: {error}"))?;
        let (out, err) = (Arc::new(Gathered::default()), Arc::new(Gathered::default()));
        let mut pumps = Vec::new();
        pumps.extend(child.stdout.take().map(|pipe| out.pump(pipe)));
        pumps.extend(child.stderr.take().map(|pipe| err.pump(pipe)));
        let stdin = child.stdin.take().map(|pipe| File::from(OwnedFd::from(pipe)));
        let mut process = Process { child, stdin, out, err, pumps };
        input.into_iter().for_each(|input| process.feed(input));
        if !keep_open {
            process.close();
        }
        Ok(process)
    }

    /// Starts it with a terminal for stdin and stdout.
    pub fn start_on_terminal(command: &mut Command) -> Result<Process, String> {
        let (ours, theirs) = terminal().map_err(|error| format!("no terminal: {error}"))?;
        let copy = |file: &File| file.try_clone().map_err(text);
        command.stdin(copy(&theirs)?).stdout(theirs).stderr(Stdio::piped()).process_group(0);
        let started = command.spawn();
        // The command holds their end, without which ours would not see the end of the output.
        command.stdin(Stdio::null()).stdout(Stdio::null());
        let mut child = started.map_err(text)?;
        let (out, err) = (Arc::new(Gathered::default()), Arc::new(Gathered::default()));
        let mut pumps = vec![out.pump(copy(&ours)?)];
        pumps.extend(child.stderr.take().map(|pipe| err.pump(pipe)));
        Ok(Process { child, stdin: Some(ours), out, err, pumps })
    }

    /// Types a line for each prompt: text that ends with a colon and a blank.
    pub fn answer(&mut self, answers: &[String], timeout: Duration) -> Result<(), String> {
        let mut shown = 0;
        for answer in answers {
            let prompt = Regex::new(&format!("(?s)^.{{{shown},}}.: $")).map_err(text)?;
            self.wait_text(&prompt, timeout);
            shown = String::from_utf8_lossy(&self.out.take()).chars().count();
            self.feed(answer);
        }
        Ok(())
    }

    /// Writes to its stdin; one that does not listen any more is part of the behaviour under test.
    pub fn feed(&mut self, text: &str) {
        if let Some(stdin) = &mut self.stdin {
            let _not_listening = stdin.write_all(text.as_bytes()).and_then(|()| stdin.flush());
        }
    }

    /// Ends its stdin.
    pub fn close(&mut self) {
        self.stdin = None;
    }

    /// Waits until a pattern shows on its stdout.
    pub fn wait_text(&self, pattern: &Regex, timeout: Duration) {
        self.out.wait(pattern, timeout);
    }

    /// Waits for the process to end, for at most `timeout`.
    pub fn wait(&mut self, timeout: Duration) -> Result<Option<ExitStatus>, String> {
        let deadline = Instant::now() + timeout;
        loop {
            if let Some(status) = self.child.try_wait().map_err(|error| error.to_string())? {
                for pump in self.pumps.drain(..) {
                    // A grandchild may hold the pipe for longer than its parent lives.
                    while !pump.is_finished() && Instant::now() < deadline {
                        std::thread::sleep(PAUSE);
                    }
                }
                return Ok(Some(status));
            }
            if Instant::now() >= deadline {
                return Ok(None);
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// Sends a signal, unless it has ended.
    pub fn signal(&mut self, signal: Signal) {
        send(&mut self.child, signal);
    }

    /// Waits for the process, and kills it after the timeout.
    pub fn finish(&mut self, timeout: Duration) -> Result<End, String> {
        if let Some(status) = self.wait(timeout)? {
            return Ok(End::Status(status));
        }
        self.signal(Signal::KILL);
        self.wait(Duration::from_secs(5))?;
        Ok(End::Timeout)
    }

    /// Everything that it wrote so far: stdout and stderr.
    pub fn output(&self) -> (Vec<u8>, Vec<u8>) {
        (self.out.take(), self.err.take())
    }
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

/// Both ends of a new terminal; the other end is the program's.
fn terminal() -> std::io::Result<(File, File)> {
    let ours = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY)?;
    grantpt(&ours)?;
    unlockpt(&ours)?;
    let name = ptsname(&ours, Vec::new())?;
    let theirs = rustix::fs::open(name, OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC, Mode::empty())?;
    Ok((ours.into(), theirs.into()))
}

impl Drop for Process {
    fn drop(&mut self) {
        // Either it has ended, or it must now.
        let _ended = self.child.kill();
        let _reaped = self.child.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_do_not_inherit_what_is_ignored() {
        // This test again, behind a shell that ignores signals.
        const INNER: &str = "QUORATE_SIGNALS_IGNORED";
        if std::env::var_os(INNER).is_none() {
            let own = std::env::current_exe().expect("a test has a path");
            let again = Command::new("sh")
                .args(["-c", "trap '' HUP INT QUIT TERM; exec \"$0\" programs_do_not_inherit"])
                .arg(own)
                .env(INNER, "1")
                .output()
                .expect("sh runs");
            assert!(again.status.success(), "{}", String::from_utf8_lossy(&again.stdout));
            return;
        }
        for (name, number) in [("HUP", 1), ("INT", 2), ("QUIT", 3), ("TERM", 15)] {
            let kill = ["-c".to_owned(), format!("kill -{name} $$; exit 0")];
            assert!(Command::new("sh").args(&kill).status().expect("sh runs").success(), "{name} is ignored");
            let ended = command("sh").args(&kill).status().expect("sh runs");
            assert_eq!(ended.signal(), Some(number));
        }
    }
}
