//! Which work the applier continues after it has found a damaged page.

use proto::errors::ClientError;
use proto::raftpb::Message;

use super::*;

const MARK: &[u8] = b"this value will be damaged";

/// A member with 300 keys, of which key 100 has [`MARK`]. It has not noticed yet that the pages with `text` are damaged.
fn with_damaged(text: &[u8]) -> Driven {
    let mut driven = Driven::start(|options| options.backend_cache_bytes = 0);
    for key in 0..300 {
        let mut request = put(&key.to_string(), 500);
        if key == 100 {
            request.put.as_mut().unwrap().value = MARK.into();
        }
        driven.apply(request);
    }
    driven.call(Applier::set_verified);
    assert_eq!(driven.committed_index(), driven.index);
    let db = driven.booted.dir.db();
    let bytes = crate::tools::read(&driven.disk, db.to_str().unwrap());
    let used = driven.booted.reader.view().kv().size() as usize;
    for offset in (0..used).filter(|at| bytes[*at] == text[0] && bytes[*at..].starts_with(text)) {
        (offset..offset + 8).for_each(|offset| driven.disk.corrupt(&db, offset as u64, 0xff).unwrap());
    }
    assert!(driven.booted.applier.damage().is_none());
    driven
}

fn stalls(driven: &Driven) -> usize {
    driven.times_of(|event| matches!(event, Event::Stalled(true))).len()
}

fn refusal() -> Reply {
    Err(ClientError::Damaged.into())
}

#[test]
fn an_entry_that_needs_a_damaged_value_stalls_the_applier_and_fails_what_needs_a_commit() {
    let mut driven = with_damaged(MARK);
    driven.is_durable = false;
    driven.apply(put("a", 1));
    driven.send(ApplierMessage::Snapshot(5));
    let keeps_value = PutRequest { key: "100".into(), ignore_value: true, ..PutRequest::default() };
    let tickets = [InternalRaftRequest { put: Some(keeps_value), ..Default::default() }, put("b", 1)];
    let tickets = tickets.map(|request| driven.apply(request));
    assert!(driven.booted.applier.is_stalled() && driven.booted.applier.damage().unwrap().contains("page"));

    driven.send(ApplierMessage::Donate(6));
    driven.send(ApplierMessage::Defragment(7));
    driven.send(ApplierMessage::SendSnapshot(Box::new(Message { to: 9, ..Message::default() })));
    assert_eq!([5, 6, 7].map(|ticket| driven.reply(ticket).cloned()), [(); 3].map(|()| Some(refusal())));
    assert_eq!(driven.times_of(|event| matches!(event, Event::SnapshotReport { peer: 9, failed: true })).len(), 1);

    driven.send(ApplierMessage::Durable { commit: driven.index });
    driven.wait(10_000);
    assert_eq!(
        (stalls(&driven), driven.booted.applier.applied_index(), driven.commits.len()),
        (1, driven.index - 2, 1)
    );
    assert_eq!(tickets.map(|ticket| driven.reply(ticket)), [None, None]);
}

#[test]
fn a_commit_into_a_damaged_page_stalls_the_applier() {
    let mut driven = with_damaged(b"consistent_index");
    driven.apply(put("a", 1));
    driven.send(ApplierMessage::Snapshot(5));
    assert_eq!((stalls(&driven), driven.reply(5)), (1, Some(&refusal())));
}

#[test]
fn damage_only_ends_a_sweep_and_a_defragmentation() {
    let mut driven = with_damaged(MARK);
    driven.apply(put("101", 1));
    driven.apply(compaction(driven.revision(), false));
    driven.wait(1000);
    assert!(driven.booted.applier.damage().is_some());
    driven.send(ApplierMessage::Defragment(7));
    driven.wait(1000);
    let ticket = driven.apply(put("a", 1));
    assert_eq!((stalls(&driven), driven.reply(7), driven.reply(ticket).unwrap().is_ok()), (0, Some(&refusal()), true));
}

#[test]
fn no_defragmentation_begins_after_a_reader_has_met_damage() {
    let mut driven = with_damaged(MARK);
    assert!(driven.booted.reader.view().get_kv(b"100", 0).is_err());
    driven.send(ApplierMessage::Defragment(7));
    assert_eq!((driven.reply(7), driven.booted.applier.damage()), (Some(&refusal()), None));
}
