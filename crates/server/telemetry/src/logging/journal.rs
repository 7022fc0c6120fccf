//! Writes to the systemd journal by its native protocol: one datagram for each entry, with a `NAME=value` line for each
//! field.

use std::io;
use std::os::unix::net::UnixDatagram;
use std::path::Path;

use super::output::Record;
use config::LogLevel;

pub const SOCKET: &str = "/run/systemd/journal/socket";

#[derive(Debug)]
pub struct Journal(UnixDatagram);

impl Journal {
    pub fn at(socket: &Path) -> io::Result<Journal> {
        let journal = UnixDatagram::unbound()?;
        journal.connect(socket)?;
        Ok(Journal(journal))
    }

    /// Sends one message. One that exceeds the size of a datagram, such as a request with very many keys, is truncated.
    pub fn write(&self, record: &Record) -> io::Result<()> {
        let text = &record.text;
        match self.0.send(&entry(record, text)) {
            Err(e) if e.raw_os_error() == Some(os::errno::EMSGSIZE) => {
                let end = (0..=CUT_BYTES.min(text.len())).rev().find(|end| text.is_char_boundary(*end));
                self.0.send(&entry(record, &text[..end.unwrap_or(0)])).map(|_| ())
            }
            sent => sent.map(|_| ()),
        }
    }
}

/// Fits into a datagram on every system.
const CUT_BYTES: usize = 64 << 10;

/// The whole line is the field `MESSAGE`. If it contains a newline, its length precedes it, so that no part of it can
/// be taken for another field.
fn entry(record: &Record, text: &str) -> Vec<u8> {
    let priority = match record.level {
        LogLevel::Debug => 7,
        LogLevel::Info => 6,
        LogLevel::Warn => 4,
        LogLevel::Error => 3,
        LogLevel::DPanic | LogLevel::Panic => 2,
        LogLevel::Fatal => 0,
    };
    let text = text.trim_end();
    let package = &record.package;
    let mut entry = format!("PRIORITY={priority}\nPACKAGE={package}\nSYSLOG_IDENTIFIER=etcd\nMESSAGE").into_bytes();
    if text.contains('\n') {
        entry.push(b'\n');
        entry.extend((text.len() as u64).to_le_bytes());
    } else {
        entry.push(b'=');
    }
    entry.extend(text.as_bytes());
    entry.push(b'\n');
    entry
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(text: &str) -> Record {
        Record { level: LogLevel::Warn, package: "member".to_owned(), text: text.to_owned() }
    }

    const HEAD: &str = "PRIORITY=4\nPACKAGE=member\nSYSLOG_IDENTIFIER=etcd\nMESSAGE";

    #[test]
    fn each_entry_is_one_datagram() {
        let path = std::env::temp_dir().join(format!("quorate-journal-{}", std::process::id()));
        let systemd = UnixDatagram::bind(&path).unwrap();
        let journal = Journal::at(&path).unwrap();
        let mut buffer = vec![0; 1 << 20];
        let mut receive = || {
            let length = systemd.recv(&mut buffer).unwrap();
            buffer[..length].to_vec()
        };
        journal.write(&record("{}\n")).unwrap();
        assert_eq!(receive(), format!("{HEAD}={{}}\n").into_bytes());
        journal.write(&record("a\nMESSAGE_ID=x\n")).unwrap();
        let text = b"a\nMESSAGE_ID=x";
        let wanted = [HEAD.as_bytes(), b"\n", &14u64.to_le_bytes(), text, b"\n"].concat();
        assert_eq!(receive(), wanted);
        journal.write(&record(&"é".repeat(1 << 20))).unwrap();
        assert_eq!(receive().len(), HEAD.len() + 2 + CUT_BYTES, "too long for one datagram");
        std::fs::remove_file(&path).unwrap();
    }
}
