//! One connection to a machine, through the system's `ssh`. `agent.sh` is the other end, and describes the protocol.

use nonpoison::Mutex;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

/// All that the login shell gets as code. It is the same in every shell, and for every cluster.
const BECOME_ROOT: &str = "sh -c 'id -u | grep -qx 0 && exec sh; exec sudo -n sh'";
const GREETING: &[u8] = b"quorate is ready\n";
/// A dead machine must not hold up the others for the minutes that TCP would wait.
const OPTIONS: [&str; 3] = ["ConnectTimeout=15", "ServerAliveInterval=10", "ServerAliveCountMax=6"];

pub struct Failure {
    /// The exit code of the operation. `None` if the connection has failed, so that its effect is unknown.
    pub code: Option<u8>,
    pub text: String,
}

impl From<Failure> for String {
    fn from(failure: Failure) -> String {
        failure.text
    }
}

pub struct Session(Mutex<Connection>);

struct Connection {
    ssh: Child,
    /// `None` once a request has failed halfway.
    requests: Option<ChildStdin>,
    responses: BufReader<ChildStdout>,
    messages: File,
}

impl Session {
    pub fn open(host: &str, user: &str) -> Result<Session, String> {
        let mut connection = Connection::start(host, user)
            .map_err(|error| format!("cannot run ssh: {}", cli::io_error_reason(&error)))?;
        match connection.greet() {
            Ok(()) => Ok(Session(Mutex::new(connection))),
            Err(error) => Err(connection.fail(&error).text),
        }
    }

    pub fn call(&self, operation: &str, arguments: &[&str]) -> Result<Vec<u8>, Failure> {
        self.send(operation, arguments, &mut io::empty(), 0)
    }

    /// The input must have `length` bytes.
    pub fn send(
        &self,
        operation: &str,
        arguments: &[&str],
        input: &mut dyn Read,
        length: u64,
    ) -> Result<Vec<u8>, Failure> {
        if let Some(argument) = arguments.iter().find(|argument| argument.contains(['\n', '\0'])) {
            return Err(Failure { code: Some(1), text: format!("the name {argument:?} has a line break") });
        }
        let lines: String = arguments.iter().map(|argument| format!("{argument}\n")).collect();
        let head = format!("{operation} {} {length}\n{lines}", arguments.len());
        let mut connection = self.0.lock();
        match connection.exchange(&head, input, length) {
            Ok((0, output)) => Ok(output),
            Ok((code, output)) => Err(Failure { code: Some(code), text: one_line(&output) }),
            Err(error) => Err(connection.fail(&error)),
        }
    }
}

impl Connection {
    fn start(host: &str, user: &str) -> io::Result<Connection> {
        let messages = tempfile::tempfile()?;
        let mut command = Command::new("ssh");
        command.arg("-T").args(OPTIONS.iter().flat_map(|option| ["-o", option]));
        if !user.is_empty() {
            command.args(["-l", user]);
        }
        command.args(["--", host, BECOME_ROOT]);
        let mut ssh = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(messages.try_clone()?).spawn()?;
        let responses = BufReader::new(ssh.stdout.take().expect("it is a pipe"));
        Ok(Connection { requests: ssh.stdin.take(), ssh, responses, messages })
    }

    fn requests(&mut self) -> io::Result<&mut ChildStdin> {
        self.requests.as_mut().ok_or_else(|| io::ErrorKind::BrokenPipe.into())
    }

    /// Nothing else may be sent before the greeting, because the shell reads its program ahead.
    fn greet(&mut self) -> io::Result<()> {
        self.requests()?.write_all(include_bytes!("agent.sh"))?;
        // The user's login scripts may print something first.
        while !self.read_line()?.ends_with(GREETING) {}
        Ok(())
    }

    fn read_line(&mut self) -> io::Result<Vec<u8>> {
        let mut line = Vec::new();
        self.responses.read_until(b'\n', &mut line)?;
        if line.is_empty() { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(line) }
    }

    fn exchange(&mut self, head: &str, input: &mut dyn Read, length: u64) -> io::Result<(u8, Vec<u8>)> {
        let requests = self.requests()?;
        requests.write_all(head.as_bytes())?;
        if io::copy(&mut input.take(length), requests)? < length {
            return Err(io::Error::other("the file has become shorter"));
        }
        let line = String::from_utf8_lossy(&self.read_line()?).into_owned();
        let parse = |(code, length): (&str, &str)| Some((code.parse().ok()?, length.parse().ok()?));
        let (code, length): (u8, u64) =
            line.trim().split_once(' ').and_then(parse).ok_or(io::ErrorKind::InvalidData)?;
        let mut output = Vec::new();
        match (&mut self.responses).take(length).read_to_end(&mut output)? as u64 == length {
            true => Ok((code, output)),
            false => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    /// Ends the connection, and tells why it has failed.
    fn fail(&mut self, error: &io::Error) -> Failure {
        self.close();
        let mut messages = Vec::new();
        // Without the messages of ssh, the error of the pipe must do.
        let _unreadable = self.messages.rewind().and_then(|()| self.messages.read_to_end(&mut messages));
        let text = match String::from_utf8_lossy(&messages).lines().rfind(|line| !line.trim().is_empty()) {
            Some(line) if line.contains("sudo:") => {
                format!("{}; log in as root, or as a user whose sudo needs no password", one_line(line.as_bytes()))
            }
            Some(line) => one_line(line.as_bytes()),
            None => format!("the connection has failed: {}", cli::io_error_reason(error)),
        };
        Failure { code: None, text }
    }

    /// The agent ends when its input does. Only then is the machine's lock free.
    fn close(&mut self) {
        self.requests = None;
        let _rest = io::copy(&mut self.responses, &mut io::sink());
        let _status = self.ssh.wait();
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.close();
    }
}

/// A machine's text must not control the terminal.
pub fn one_line(output: &[u8]) -> String {
    let text = String::from_utf8_lossy(output);
    let lines: Vec<&str> = text.lines().map(|line| line.trim().trim_start_matches("install.sh: ")).collect();
    lines.join("; ").chars().filter(|char| !char.is_control()).collect()
}
