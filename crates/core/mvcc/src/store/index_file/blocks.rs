//! A sequence of numbers and byte strings in checksummed blocks. No field spans two blocks.

use std::io;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use disk::File;
use prost::encoding::{decode_varint, encode_varint};

/// A block ends after the field that makes it this long.
const BLOCK_BYTES: usize = 1 << 20;
/// The length of the block's content, and the checksum of all content up to the block's end.
const HEADER_BYTES: usize = 8;

pub fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the file is damaged")
}

pub struct BlockWriter {
    file: Arc<dyn File>,
    offset: u64,
    checksum: u32,
    /// Room for the header, then the content.
    block: Vec<u8>,
}

impl BlockWriter {
    pub fn new(file: Arc<dyn File>) -> BlockWriter {
        BlockWriter { file, offset: 0, checksum: 0, block: vec![0; HEADER_BYTES] }
    }

    /// The checksum of all blocks that were flushed.
    pub fn checksum(&self) -> u32 {
        self.checksum
    }

    pub fn number(&mut self, number: u64) -> io::Result<()> {
        if self.block.len() >= BLOCK_BYTES {
            self.flush()?;
        }
        encode_varint(number, &mut self.block);
        Ok(())
    }

    pub fn bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.number(bytes.len() as u64)?;
        self.block.extend_from_slice(bytes);
        Ok(())
    }

    pub fn flush(&mut self) -> io::Result<()> {
        let (header, content) = self.block.split_at_mut(HEADER_BYTES);
        self.checksum = crc32c::crc32c_append(self.checksum, content);
        header[..4].copy_from_slice(&u32::try_from(content.len()).map_err(io::Error::other)?.to_le_bytes());
        header[4..].copy_from_slice(&self.checksum.to_le_bytes());
        self.file.write_all_at(self.offset, &self.block)?;
        let start = self.offset;
        self.offset += self.block.len() as u64;
        // Otherwise the system would write hundreds of megabytes at once, and stall the syncs of the log.
        if start / BLOCK_BYTES as u64 != self.offset / BLOCK_BYTES as u64 {
            self.file.start_write_back();
        }
        self.block.truncate(HEADER_BYTES);
        self.block.shrink_to(2 * BLOCK_BYTES);
        Ok(())
    }
}

pub struct BlockReader {
    file: Arc<dyn File>,
    offset: u64,
    checksum: u32,
    /// The unread content of the current block.
    block: Bytes,
}

impl BlockReader {
    pub fn new(file: Arc<dyn File>) -> BlockReader {
        BlockReader { file, offset: 0, checksum: 0, block: Bytes::new() }
    }

    pub fn number(&mut self) -> io::Result<u64> {
        if self.block.is_empty() {
            self.read_block()?;
        }
        decode_varint(&mut self.block).map_err(|_| damaged())
    }

    /// The result keeps its whole block in memory.
    pub fn bytes(&mut self) -> io::Result<Bytes> {
        let len = self.number()?;
        if len > self.block.len() as u64 { Err(damaged()) } else { Ok(self.block.split_to(len as usize)) }
    }

    /// Removes the blocks that were not read, to write others in their place.
    pub fn into_writer(self) -> io::Result<BlockWriter> {
        self.file.set_len(self.offset)?;
        Ok(BlockWriter { offset: self.offset, checksum: self.checksum, ..BlockWriter::new(self.file) })
    }

    fn read_block(&mut self) -> io::Result<()> {
        let mut header = self.read(HEADER_BYTES)?;
        self.block = self.read(header.get_u32_le() as usize)?;
        self.checksum = crc32c::crc32c_append(self.checksum, &self.block);
        if self.checksum == header.get_u32_le() { Ok(()) } else { Err(damaged()) }
    }

    fn read(&mut self, len: usize) -> io::Result<Bytes> {
        if self.offset + len as u64 > self.file.len()? {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the file is incomplete"));
        }
        let mut bytes = vec![0; len];
        self.file.read_exact_at(self.offset, &mut bytes)?;
        self.offset += len as u64;
        Ok(bytes.into())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use disk::{Disk, MemDisk, Open};

    use super::*;

    fn new_file() -> Arc<dyn File> {
        MemDisk::new(1).open(Path::new("/blocks"), Open::Create { mode: 0o600 }).unwrap()
    }

    #[test]
    fn a_block_ends_after_the_field_that_fills_it() {
        // With the header and its length, the string leaves one byte.
        let (file, string) =
            (new_file(), vec![7; BLOCK_BYTES - HEADER_BYTES - prost::length_delimiter_len(BLOCK_BYTES) - 1]);
        let mut out = BlockWriter::new(file.clone());
        out.bytes(&string).and_then(|()| out.number(1)).unwrap();
        assert_eq!(file.len().unwrap(), 0);
        out.number(2).unwrap();
        assert_eq!(file.len().unwrap(), BLOCK_BYTES as u64);
        out.flush().unwrap();
        let mut length = Vec::new();
        prost::encode_length_delimiter(string.len(), &mut length).unwrap();
        assert_eq!(out.checksum(), crc32c::crc32c(&[&length[..], &string[..], &[1, 2]].concat()));

        let mut input = BlockReader::new(file);
        assert!(input.bytes().unwrap() == string);
        assert_eq!((input.number().unwrap(), input.number().unwrap()), (1, 2));
        assert_eq!(input.number().unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }

    #[test]
    fn a_string_must_end_within_its_block() {
        for (len, expected) in [(2, Ok(Bytes::from_static(&[8, 9]))), (3, Err(io::ErrorKind::InvalidData))] {
            let file = new_file();
            let mut out = BlockWriter::new(file.clone());
            [len, 8, 9].into_iter().try_for_each(|number| out.number(number)).and_then(|()| out.flush()).unwrap();
            assert_eq!(BlockReader::new(file).bytes().map_err(|error| error.kind()), expected);
        }
    }
}
