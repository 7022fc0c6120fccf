//! A list of byte strings that is written once and read once. Unless it is small, it is in a file without a name, so no
//! value stays behind however the program ends.

use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};
use std::path::PathBuf;

use tempfile::SpooledTempFile;

use crate::{Error, Result};

const MEMORY_BYTES_MAX: usize = 1 << 20;
const BUFFER_BYTES: usize = 32 << 10;

pub struct Spool(BufWriter<SpooledTempFile>);

pub struct SpoolReader(BufReader<SpooledTempFile>);

/// /tmp is often in memory.
pub(crate) fn directory() -> PathBuf {
    let usual = Some(PathBuf::from("/var/tmp")).filter(|dir| std::env::var_os("TMPDIR").is_none() && dir.is_dir());
    usual.unwrap_or_else(std::env::temp_dir)
}

impl Default for Spool {
    fn default() -> Spool {
        Spool(BufWriter::with_capacity(BUFFER_BYTES, tempfile::spooled_tempfile_in(MEMORY_BYTES_MAX, directory())))
    }
}

impl Spool {
    pub fn push(&mut self, bytes: &[u8]) -> Result<()> {
        let length = (bytes.len() as u64).to_le_bytes();
        self.0.write_all(&length).and_then(|()| self.0.write_all(bytes)).map_err(Error::Scratch)
    }

    pub fn finish(self) -> Result<SpoolReader> {
        let mut file = self.0.into_inner().map_err(|error| Error::Scratch(error.into_error()))?;
        file.rewind().map_err(Error::Scratch)?;
        Ok(SpoolReader(BufReader::with_capacity(BUFFER_BYTES, file)))
    }
}

impl SpoolReader {
    fn read(&mut self) -> io::Result<Option<Vec<u8>>> {
        if self.0.fill_buf()?.is_empty() {
            return Ok(None);
        }
        let mut length = [0; 8];
        self.0.read_exact(&mut length)?;
        let mut bytes = vec![0; u64::from_le_bytes(length) as usize];
        self.0.read_exact(&mut bytes)?;
        Ok(Some(bytes))
    }
}

impl Iterator for SpoolReader {
    type Item = Result<Vec<u8>>;

    fn next(&mut self) -> Option<Result<Vec<u8>>> {
        self.read().map_err(Error::Scratch).transpose()
    }
}
