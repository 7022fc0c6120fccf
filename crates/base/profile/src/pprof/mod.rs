//! Encodes profiles in pprof's format.
//!
//! The crate `pprof` cannot replace this module because it only samples CPU time, while `go tool pprof` also requests
//! heap profiles from etcd.

mod messages;

use std::collections::HashMap;
use std::io::{self, Write as _};
use std::time::{SystemTime, UNIX_EPOCH};

use flate2::Compression;
use flate2::write::GzEncoder;
use prost::Message;

use self::messages::{Function, Label, Line, Location, Sample, ValueType};
use crate::Profile;
use crate::symbols::{self, Symbol};

/// Encodes and compresses a profile.
pub fn encode(profile: &Profile) -> io::Result<Vec<u8>> {
    let message = Encoder::default().encode(profile, &os::process::executable_mappings());
    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    gzip.write_all(&message.encode_to_vec())?;
    gzip.finish()
}

/// Assigns ids to strings, functions and locations, so each is encoded once.
#[derive(Default)]
struct Encoder {
    message: messages::Profile,
    strings: HashMap<String, i64>,
    functions: HashMap<(String, String), u64>,
    locations: HashMap<usize, u64>,
}

impl Encoder {
    fn encode(mut self, profile: &Profile, mappings: &[os::process::Mapping]) -> messages::Profile {
        // The format requires that the first string is empty.
        self.string("");
        self.message.sample_type = profile.value_types.iter().map(|value_type| self.value_type(*value_type)).collect();
        if let Some((value_type, period)) = profile.period {
            self.message.period_type = Some(self.value_type(value_type));
            self.message.period = period;
        }
        for (mapping, id) in mappings.iter().zip(1..) {
            let filename = self.string(&mapping.path);
            self.message.mapping.push(messages::Mapping {
                id,
                memory_start: mapping.range.start as u64,
                memory_limit: mapping.range.end as u64,
                file_offset: mapping.offset,
                filename,
                ..Default::default()
            });
        }
        for stack in &profile.stacks {
            let location_id = stack.addresses.iter().map(|address| self.location(*address, mappings)).collect();
            let thread =
                stack.thread.as_deref().map(|name| Label { key: self.string("thread"), str: self.string(name) });
            let label = thread.into_iter().collect();
            self.message.sample.push(Sample { location_id, value: stack.values.clone(), label });
        }
        self.message.drop_frames = self.string(profile.drop_frames);
        self.message.comment = profile.comments.iter().map(|comment| self.string(comment)).collect();
        self.message.default_sample_type =
            profile.value_types.get(profile.default_type).map_or(0, |(name, _)| self.string(name));
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        self.message.time_nanos = i64::try_from(now.as_nanos()).unwrap_or(i64::MAX);
        self.message.duration_nanos = i64::try_from(profile.duration.as_nanos()).unwrap_or(i64::MAX);
        self.message
    }

    fn value_type(&mut self, (name, unit): crate::ValueType) -> ValueType {
        ValueType { r#type: self.string(name), unit: self.string(unit) }
    }

    fn string(&mut self, text: &str) -> i64 {
        if let Some(id) = self.strings.get(text) {
            return *id;
        }
        let id = self.strings.len() as i64;
        self.strings.insert(text.to_owned(), id);
        self.message.string_table.push(text.to_owned());
        id
    }

    fn location(&mut self, address: usize, mappings: &[os::process::Mapping]) -> u64 {
        if let Some(id) = self.locations.get(&address) {
            return *id;
        }
        let id = self.locations.len() as u64 + 1;
        self.locations.insert(address, id);
        let mapping_index = mappings.iter().position(|mapping| mapping.range.contains(&address));
        let line: Vec<Line> = symbols::resolve(address).iter().map(|symbol| self.line(symbol)).collect();
        if let Some(mapping) = mapping_index.filter(|_| !line.is_empty()).map(|index| &mut self.message.mapping[index])
        {
            // Otherwise pprof looks up the symbols in its own copy of the file.
            mapping.has_functions = true;
            mapping.has_filenames = true;
            mapping.has_line_numbers = true;
            mapping.has_inline_frames = true;
        }
        let mapping_id = mapping_index.map_or(0, |index| index as u64 + 1);
        self.message.location.push(Location { id, mapping_id, address: address as u64, line });
        id
    }

    fn line(&mut self, symbol: &Symbol) -> Line {
        let key = (symbol.name.clone(), symbol.file.clone());
        let next = self.functions.len() as u64 + 1;
        let function_id = *self.functions.entry(key).or_insert(next);
        if function_id == next {
            let (name, filename) = (self.string(&symbol.name), self.string(&symbol.file));
            // If both names are equal, pprof takes `<Type as Trait>` for the arguments of a C++ template, and drops it.
            self.message.function.push(Function { id: next, name, system_name: 0, filename });
        }
        Line { function_id, line: symbol.line }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;
    use crate::profile::tests::example;

    #[test]
    fn encodes_valid_references() {
        let compressed = example().to_pprof().unwrap();
        let mut bytes = Vec::new();
        flate2::read::GzDecoder::new(&compressed[..]).read_to_end(&mut bytes).unwrap();
        let message = messages::Profile::decode(&bytes[..]).unwrap();
        let text = |id: i64| message.string_table[id as usize].as_str();
        assert_eq!(text(0), "");
        assert_eq!(text(message.default_sample_type), "cpu");
        assert_eq!(text(message.comment[0]), "a comment");
        assert_eq!(message.sample.len(), 2);
        assert_eq!(message.sample[1].value, [2, 20]);
        assert_eq!(text(message.sample[0].label[0].str), "t");
        let known = &message.location[message.sample[0].location_id[0] as usize - 1];
        let function = &message.function[known.line[0].function_id as usize - 1];
        assert!(text(function.name).ends_with("example"), "{}", text(function.name));
        assert!(message.mapping[known.mapping_id as usize - 1].has_functions);
        let unknown = &message.location[message.sample[0].location_id[1] as usize - 1];
        assert_eq!((unknown.mapping_id, unknown.line.len()), (0, 0));
    }
}
