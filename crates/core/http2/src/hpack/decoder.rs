//! Decodes header blocks.

use super::field::{Entry, static_entries};
use super::{ENTRY_OVERHEAD_BYTES, Field, Malformed, Name, TABLE_BYTES, huffman};
use std::collections::VecDeque;

/// The dynamic table that the client's encoder fills.
pub(crate) struct Decoder {
    /// The newest first.
    entries: VecDeque<Entry>,
    bytes: usize,
    /// As set by the client, up to [`TABLE_BYTES`].
    bytes_max: usize,
    /// Increases with each change of the table.
    version: u64,
}

impl Default for Decoder {
    fn default() -> Decoder {
        Decoder { entries: VecDeque::new(), bytes: 0, bytes_max: TABLE_BYTES, version: 0 }
    }
}

impl Decoder {
    /// Changes with the table, and so with the meaning of a block.
    pub fn table_version(&self) -> u64 {
        self.version
    }

    /// Passes each field of the block to `take`, with the length of name and value.
    pub fn decode(&mut self, mut block: &[u8], mut take: impl FnMut(&Field, usize)) -> Result<(), Malformed> {
        let mut is_begin = true;
        while let Some(first) = block.first().copied() {
            if first & 0x80 != 0 {
                let entry = self.entry(integer(&mut block, 7)?)?;
                take(&entry.field, entry.length);
            } else if first & 0xe0 == 0x20 {
                let bytes_max = integer(&mut block, 5)?;
                if !is_begin || bytes_max > TABLE_BYTES {
                    return Err(Malformed);
                }
                self.bytes_max = bytes_max;
                self.version += 1;
                self.evict(0);
                continue;
            } else {
                let is_indexed = first & 0x40 != 0;
                let entry = self.literal(&mut block, if is_indexed { 6 } else { 4 })?;
                take(&entry.field, entry.length);
                if is_indexed {
                    self.insert(entry);
                }
            }
            is_begin = false;
        }
        Ok(())
    }

    fn entry(&self, index: usize) -> Result<&Entry, Malformed> {
        let fixed = static_entries();
        match index.checked_sub(1) {
            None => Err(Malformed),
            Some(place) if place < fixed.len() => Ok(&fixed[place]),
            Some(place) => self.entries.get(place - fixed.len()).ok_or(Malformed),
        }
    }

    fn literal(&self, block: &mut &[u8], prefix_bits: u32) -> Result<Entry, Malformed> {
        let (name, name_length) = match integer(block, prefix_bits)? {
            0 => {
                let name = string(block)?;
                (Name::new(&name), name.len())
            }
            index => {
                let entry = self.entry(index)?;
                (entry.field.name(), entry.name_length)
            }
        };
        let value = string(block)?;
        let length = name_length + value.len();
        Ok(Entry { field: Field::new(name, value), name_length, length })
    }

    fn insert(&mut self, entry: Entry) {
        let bytes = entry.length + ENTRY_OVERHEAD_BYTES;
        self.version += 1;
        self.evict(bytes);
        // An entry that is larger than the table only empties it.
        if bytes <= self.bytes_max {
            self.bytes += bytes;
            self.entries.push_front(entry);
        }
    }

    /// Evicts the oldest entries until the given number of bytes fits.
    fn evict(&mut self, bytes: usize) {
        while self.bytes + bytes > self.bytes_max {
            let Some(oldest) = self.entries.pop_back() else { return };
            self.bytes -= oldest.length + ENTRY_OVERHEAD_BYTES;
        }
    }
}

/// Reads an integer that begins in the lowest bits of the first byte.
fn integer(block: &mut &[u8], prefix_bits: u32) -> Result<usize, Malformed> {
    let (first, mut rest) = block.split_first().ok_or(Malformed)?;
    let mask = (1 << prefix_bits) - 1;
    let mut value = usize::from(first & mask);
    if value == usize::from(mask) {
        // Four continuation bytes are enough for any value within the limits.
        for shift in [0, 7, 14, 21, 28] {
            let (next, after) = rest.split_first().ok_or(Malformed)?;
            rest = after;
            value += usize::from(next & 0x7f) << shift;
            if next & 0x80 == 0 {
                *block = rest;
                return Ok(value);
            }
        }
        return Err(Malformed);
    }
    *block = rest;
    Ok(value)
}

fn string(block: &mut &[u8]) -> Result<Vec<u8>, Malformed> {
    let is_encoded = block.first().ok_or(Malformed)? & 0x80 != 0;
    let length = integer(block, 7)?;
    let (text, rest) = block.split_at_checked(length).ok_or(Malformed)?;
    *block = rest;
    if !is_encoded {
        return Ok(text.to_vec());
    }
    let mut decoded = Vec::with_capacity(length * 8 / 5);
    huffman::decode(text, &mut decoded)?;
    Ok(decoded)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(text: &str) -> Vec<u8> {
        let digits: Vec<u8> = text.chars().filter_map(|c| c.to_digit(16)).map(|digit| digit as u8).collect();
        digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
    }

    fn decoded(decoder: &mut Decoder, block: &str) -> Result<Vec<String>, Malformed> {
        let mut fields = Vec::new();
        decoder.decode(&hex(block), |field, _| {
            fields.push(match field {
                Field::Header(name, value) => format!("{name}: {}", value.to_str().expect("ASCII")),
                Field::Authority(value) => format!(":authority: {}", value.to_str().expect("ASCII")),
                Field::Method(method) => format!(":method: {method}"),
                Field::Path(path) => format!(":path: {path}"),
                other => format!("{other:?}"),
            });
        })?;
        Ok(fields)
    }

    /// RFC 7541, appendix C.4.
    #[test]
    fn requests_of_the_standard() {
        let mut decoder = Decoder::default();
        for (block, last, bytes) in [
            ("8286 8441 8cf1 e3c2 e5f2 3a6b a0ab 90f4 ff", ":authority: www.example.com", 57),
            ("8286 84be 5886 a8eb 1064 9cbf", "cache-control: no-cache", 110),
            ("8287 85bf 4088 25a8 49e9 5ba9 7d7f 8925 a849 e95b b8e8 b4bf", "custom-key: custom-value", 164),
        ] {
            let fields = decoded(&mut decoder, block).expect("right");
            assert_eq!(fields.last().map(String::as_str), Some(last));
            assert_eq!(decoder.bytes, bytes);
        }
    }

    #[test]
    fn the_table_stays_within_its_size() {
        let mut decoder = Decoder::default();
        // 60 different values of a header with a name of one byte: 35 bytes each.
        let block: String =
            (0..200).map(|n| format!("4001 61 02 {:02x}{:02x}", 0x41 + n / 20, 0x41 + n % 20)).collect();
        assert_eq!(decoded(&mut decoder, &block).map(|fields| fields.len()), Ok(200));
        assert_eq!((decoder.entries.len(), decoder.bytes), (117, 117 * 35));
        assert_eq!(decoded(&mut decoder, "3f45 be").as_deref(), Ok(&["a: JT".to_owned()][..]), "size 100");
        assert_eq!(decoder.entries.len(), 2);
        assert_eq!(decoded(&mut decoder, "20"), Ok(vec![]));
        assert_eq!((decoder.entries.len(), decoder.bytes), (0, 0));
    }

    #[test]
    fn malformed_blocks_are_refused() {
        for wrong in [
            "80",                   // index 0
            "be",                   // behind the tables
            "ff ff ff ff ff ff 01", // an endless integer
            "82 20",                // a new size amid a block
            "3f e2 1f",             // a size of 4097
            "40",                   // no name
            "40 05 61",             // a name cut off
            "40 01 61 81 ff",       // padding of eight bits
        ] {
            assert_eq!(decoded(&mut Decoder::default(), wrong), Err(Malformed), "{wrong}");
        }
    }
}
