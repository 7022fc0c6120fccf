//! What requests do if a record that they read is damaged.

use std::io::ErrorKind;
use std::path::Path;

use disk::{Disk, Fault, Open, Operation};
use mvcc::Bucket;
use prost::Message;
use proto::errors::ClientError;
use proto::raftpb::Entry;
use state::kv::inputs::{read_txn_inputs, txn_has_inputs};
use state::{Error, State, StateOptions, Version};

use crate::common::script::{request, txn_of};
use crate::common::{DB, Machine};

/// The key `bad` has a value that is too large for the cache, so each read goes to the disk.
fn with_large_value() -> Machine {
    let checksums_path = Some("/m/checksums".into());
    let mut machine = Machine::with_options(|usual| StateOptions { checksums_path, cache_bytes: 8 << 10, ..usual });
    let mut put = request("put bad");
    put.put.as_mut().unwrap().value = vec![b'v'; 40_000].into();
    machine.request(put);
    machine.commit();
    machine
}

fn damaged() -> Machine {
    let machine = with_large_value();
    let file = machine.disk.open(Path::new(DB), Open::Read).unwrap();
    let mut bytes = vec![0; file.len().unwrap() as usize];
    file.read_exact_at(0, &mut bytes).unwrap();
    let value_at = bytes.windows(8).position(|part| part == b"vvvvvvvv").unwrap() as u64;
    // One wrong byte would be corrected.
    for offset in 20_000..20_010 {
        machine.disk.corrupt(Path::new(DB), value_at + offset, 0x55).unwrap();
    }
    machine
}

fn try_apply(machine: &mut Machine, command: &str) -> state::Result<()> {
    let data = request(command).encode_to_vec().into();
    machine.state.apply(&Entry { term: 2, index: machine.next_index(), data, ..Entry::default() }).map(drop)
}

#[test]
fn a_write_takes_effect_if_only_its_response_needs_the_damaged_record() {
    for command in ["put bad=new prev", "delete bad prev", "txn\nthen range bad\nthen put other=1"] {
        let applied = damaged().run(command);
        assert_eq!((applied.outcome, applied.revision), (Some(Err(ClientError::Damaged.into())), 3), "{command}");
    }
    let error = damaged().view().range_response(&request("range bad").range.unwrap()).unwrap_err();
    assert!(error.is_damage() && !error.is_too_new(), "{error}");
}

#[test]
fn a_failing_disk_is_no_damage_and_stops_the_member() {
    let mut machine = with_large_value();
    machine.disk.inject(Fault { operation: Operation::Read, after: 0, times: 100, error: ErrorKind::Other });
    let error = try_apply(&mut machine, "put bad=new prev").unwrap_err();
    assert!(!error.is_damage(), "{error}");
}

#[test]
fn reading_the_inputs_shows_beforehand_whether_an_entry_can_be_applied() {
    for (body, needs_record) in [
        ("then put bad=1", false),
        ("then delete bad", false),
        ("if version bad = 1", false),
        ("if mod a > 1 to=z", false),
        ("if value bad = 1", true),
        ("if lease bad = 1", true),
        ("if lease a = 1 to=z", true),
        ("then put bad ignore_value", true),
        ("if version bad = 0\nelse put bad=1 ignore_lease", true),
        ("then txn\n. if value bad = 1", true),
        ("then put other=1\nthen txn\n. then put bad ignore_value", true),
    ] {
        let (mut machine, txn) = (damaged(), txn_of(body));
        assert_eq!(txn_has_inputs(&txn), needs_record, "{body}");
        assert_eq!(read_txn_inputs(&machine.view(), &txn).is_err(), needs_record, "{body}");
        let failure = try_apply(&mut machine, &format!("txn\n{body}")).err();
        assert_eq!(failure.map(|error| error.is_damage()), needs_record.then_some(true), "{body}");
        assert!(machine.state.image().key_meta(b"other").is_none(), "{body} has written before it failed");
    }
}

#[test]
fn a_table_that_cannot_be_decoded_is_damage_of_its_bucket() {
    let pairs: [(Bucket, &[u8]); 7] = [
        (Bucket::Members, b"1"),
        (Bucket::MembersRemoved, b"no id"),
        (Bucket::Cluster, b"clusterVersion"),
        (Bucket::Cluster, b"downgrade"),
        (Bucket::Auth, b"authRevision"),
        (Bucket::AuthUsers, b"u"),
        (Bucket::Lease, b"12345678"),
    ];
    for (wrong, key) in pairs {
        let mut machine = Machine::after(Version::V3_7, "put a=1");
        machine.state.store_mut().offline().put_raw(wrong, key, b"\xff");
        let error = State::open(machine.copy()).err().unwrap();
        assert!(
            error.is_damage() && matches!(error, Error::Corrupt { bucket, .. } if bucket == wrong.name()),
            "{error}"
        );
    }
}
