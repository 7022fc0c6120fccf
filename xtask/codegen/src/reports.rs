//! The messages that gain fields from release to release.
//!
//! A new field breaks Rust programs that build a message with a struct literal. So these messages are generated twice:
//! whole in `proto::reports`, and as they were released in `proto::quoratepb`. Both forms read the same bytes.

use prost_types::{DescriptorProto, FileDescriptorSet};

pub const PACKAGE: &str = "quoratepb";

/// The messages that are generated twice, each with the number of its last field in `proto::quoratepb`. A message that
/// contains one of them belongs here too.
const MESSAGES: [(&str, i32); 12] = [
    ("AutopilotStatusResponse", 8),
    ("ClusterFacts", 8),
    ("DiagnoseResponse", 3),
    ("Episode", 6),
    ("IntegrityFacts", 24),
    ("IntegrityResponse", 7),
    ("LinkFacts", 6),
    ("MemberFacts", 33),
    ("MemberHealth", 7),
    ("MemberReadiness", 4),
    ("MemberReport", 18),
    ("ReadinessResponse", 2),
];

/// The enums within them that have gained values, each with its last value in `proto::quoratepb`.
const ENUMS: [(&str, i32); 1] = [("Episode.Kind", 12)];

pub fn is_report(package: &str, message: &str) -> bool {
    package == PACKAGE && last_number(&MESSAGES, message).is_some()
}

/// Leaves out the later fields and values. They must come last, because comments are found by position.
pub fn as_released(mut files: FileDescriptorSet) -> FileDescriptorSet {
    let own_files = files.file.iter_mut().filter(|file| file.package() == PACKAGE);
    own_files.flat_map(|file| &mut file.message_type).for_each(drop_additions);
    files
}

fn drop_additions(message: &mut DescriptorProto) {
    let name = message.name().to_owned();
    if let Some(last) = last_number(&MESSAGES, &name) {
        assert!(message.field.is_sorted_by_key(|field| field.number() > last), "new fields of {name} must come last");
        message.field.retain(|field| field.number() <= last);
    } else {
        let mut types = message.field.iter().filter_map(|field| field.type_name().strip_prefix('.')?.split_once('.'));
        assert!(
            !types.any(|(package, inner)| is_report(package, inner)),
            "{name} contains a report, so it must be one"
        );
    }
    for nested in &mut message.enum_type {
        if let Some(last) = last_number(&ENUMS, &format!("{name}.{}", nested.name())) {
            nested.value.retain(|value| value.number() <= last);
        }
    }
}

fn last_number(table: &[(&str, i32)], name: &str) -> Option<i32> {
    table.iter().find(|(listed, _)| *listed == name).map(|(_, last)| *last)
}
