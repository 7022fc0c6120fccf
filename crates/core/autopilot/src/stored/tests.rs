use std::collections::BTreeMap;

use proto::etcdserverpb::TxnRequest;
use proto::etcdserverpb::request_op::Request;
use proto::mvccpb::KeyValue;

use super::*;

type Write = (Vec<u8>, Option<Vec<u8>>);

/// The keys of a cluster, and what its leader remembers.
struct Cluster {
    id: u64,
    revision: i64,
    keys: BTreeMap<Vec<u8>, KeyValue>,
    remembered: Option<Record>,
    flags: LeaderFlags,
    voters: usize,
}

impl Cluster {
    fn empty(id: u64, size: usize) -> Cluster {
        let flags = LeaderFlags {
            has_autopilot: true,
            size: Some(size),
            token: format!("token-{id}"),
            ..LeaderFlags::default()
        };
        Cluster { id, revision: 1, keys: BTreeMap::new(), remembered: None, flags, voters: size }
    }

    fn new(id: u64, size: usize) -> Cluster {
        let mut cluster = Cluster::empty(id, size);
        cluster.repair();
        cluster
    }

    fn write(&mut self, writes: impl IntoIterator<Item = Write>) {
        self.revision += 1;
        for (key, value) in writes {
            self.keys.remove(&key);
            if let Some(value) = value {
                let pair = KeyValue { key: key.clone().into(), value: value.into(), ..KeyValue::default() };
                self.keys.insert(key, KeyValue { mod_revision: self.revision, ..pair });
            }
        }
    }

    fn put(&mut self, key: &[u8], value: &str) {
        self.write([(key.to_vec(), Some(value.into()))]);
    }

    fn commit(&mut self, txn: Option<TxnRequest>) {
        let write = |request| match request {
            Request::RequestPut(put) => (put.key.to_vec(), Some(put.value.to_vec())),
            Request::RequestDeleteRange(delete) => (delete.key.to_vec(), None),
            other => panic!("{other:?}"),
        };
        self.write(txn.into_iter().flat_map(|txn| txn.success).filter_map(|op| op.request).map(write));
    }

    fn pairs(&self) -> BTreeMap<Vec<u8>, Vec<u8>> {
        self.keys.iter().map(|(key, pair)| (key.clone(), pair.value.to_vec())).collect()
    }

    fn delete_all(&mut self) {
        self.write(self.pairs().into_keys().map(|key| (key, None)));
    }

    fn read(&mut self) -> (SettingKeys, Resolved) {
        let keys = SettingKeys::of_range(self.id, self.revision, &Vec::from_iter(self.keys.values().cloned()));
        let resolved = keys.resolve(self.remembered.as_ref()).unwrap();
        self.remembered.clone_from(&resolved.record);
        (keys, resolved)
    }

    fn stored(&mut self) -> Stored {
        self.read().1.stored
    }

    fn size_and_pause(&mut self) -> (Option<usize>, bool) {
        let stored = self.stored();
        (stored.size, stored.is_paused)
    }

    fn repair(&mut self) {
        let (keys, resolved) = self.read();
        self.commit(keys.repair(&resolved, &self.flags, self.voters));
        let (keys, resolved) = self.read();
        assert_eq!(keys.repair(&resolved, &self.flags, self.voters), None, "one repair must be enough");
    }

    fn command(&mut self, change: impl Fn(&mut Stored)) {
        let (keys, resolved) = self.read();
        let mut stored = resolved.stored.clone();
        change(&mut stored);
        self.commit(keys.rewrite(&resolved, &stored));
        self.read();
    }
}

/// Random commands, copies, deletions, plain writes and restarts, against what the operator has asked for.
#[test]
fn only_commands_change_the_settings() {
    for seed in 1..60_u64 {
        let mut rng = rng::Rng(seed);
        let mut own = Cluster::new(1, 3);
        let mut other = Cluster::new(2, 1);
        let mut wanted = (Some(3), false);
        let mut export = own.pairs();
        for step in 0..40 {
            match rng.below(10) {
                0 => {
                    wanted = (Some(3 + rng.below(3) as usize), rng.below(2) == 0);
                    own.command(|stored| (stored.size, stored.is_paused) = wanted);
                }
                1 => {
                    let (size, is_paused) = (Some(1 + rng.below(7) as usize), rng.below(2) == 0);
                    other.command(|stored| (stored.size, stored.is_paused) = (size, is_paused));
                }
                // etcd's make-mirror puts one key at a time, and the leader may act between any two.
                2 | 3 => {
                    for (key, value) in if rng.below(2) == 0 { other.pairs() } else { export.clone() } {
                        own.write([(key, Some(value))]);
                        if rng.below(3) == 0 {
                            own.repair();
                        }
                    }
                }
                4 => own.delete_all(),
                5 => {
                    own.put(SIZE, "1");
                    own.write([(PAUSED.to_vec(), (!wanted.1).then(|| "true".into()))]);
                }
                6 => export = own.pairs(),
                7 => {
                    own.repair();
                    own.remembered = None;
                }
                _ => own.repair(),
            }
            assert_eq!(own.size_and_pause(), wanted, "seed {seed}, step {step}");
            assert_eq!(own.stored().token.as_deref(), Some("token-1"), "seed {seed}, step {step}");
        }
        own.repair();
        let mut pairs = own.pairs();
        assert!(pairs.remove(&record_key(1)).is_some());
        let size = wanted.0.unwrap().to_string();
        let shown =
            [(ID, "1"), (SIZE, &size), (TOKEN, "token-1")].into_iter().chain(wanted.1.then_some((PAUSED, "true")));
        assert_eq!(pairs, shown.map(|(key, value)| (key.to_vec(), value.into())).collect(), "seed {seed}");
    }
}

#[test]
fn a_cluster_of_an_earlier_release_keeps_its_settings() {
    let mut cluster = Cluster::empty(1, 3);
    for (key, value) in [(SIZE, "1"), (PAUSED, "true"), (ID, "1"), (TOKEN, "old")] {
        cluster.put(key, value);
    }
    cluster.repair();
    assert_eq!(
        cluster.stored(),
        Stored { size: Some(1), is_paused: true, token: Some("old".into()), ..Stored::default() }
    );
}

#[test]
fn a_restored_cluster_has_its_own_token_and_never_fewer_voters() {
    let mut source = Cluster::new(1, 5);
    source.command(|stored| stored.resize(1, vec![1, 2, 3, 4, 5]));
    source.command(|stored| stored.is_paused = true);
    for (size_flag, voters, size) in [(None, 3, 3), (Some(3), 1, 3), (None, 1, 1)] {
        let mut restored =
            Cluster { revision: source.revision, keys: source.keys.clone(), voters, ..Cluster::empty(2, 1) };
        restored.flags.size = size_flag;
        assert_eq!(restored.stored().shrinks_from, [0_u64; 0]);
        restored.repair();
        assert_eq!(restored.stored(), Stored { size: Some(size), token: Some("token-2".into()), ..Stored::default() });
    }
}

#[test]
fn a_cluster_that_is_restored_from_etcd_stores_a_token_only_if_its_members_join_with_one() {
    let tokens = [false, true].map(|joins_with_token| {
        let mut cluster = Cluster::empty(1, 3);
        cluster.flags = LeaderFlags { size: None, joins_with_token, ..cluster.flags };
        cluster.repair();
        cluster.stored().token
    });
    assert_eq!(tokens, [None, Some("token-1".to_owned())]);
}

#[test]
fn a_confirmation_ends_with_its_purpose_or_with_the_deletion_of_its_record() {
    let mut cluster = Cluster::new(1, 3);
    cluster.command(|stored| stored.resize(2, vec![1, 2, 3]));
    cluster.repair();
    assert_eq!(cluster.stored().shrinks_from, [1, 2, 3]);
    cluster.delete_all();
    assert_eq!(cluster.stored(), Stored { size: Some(2), token: Some("token-1".into()), ..Stored::default() });
    cluster.command(|stored| stored.resize(2, vec![1, 2, 3]));
    cluster.voters = 2;
    cluster.repair();
    assert_eq!(cluster.stored().shrinks_from, [0_u64; 0]);
}

#[test]
fn a_cluster_without_the_flags_gets_no_keys() {
    let mut cluster = Cluster { flags: LeaderFlags::default(), ..Cluster::empty(1, 3) };
    cluster.repair();
    assert_eq!(cluster.pairs(), BTreeMap::new());
}

#[test]
fn only_a_change_of_the_own_settings_is_a_rewrite() {
    use proto::etcdserverpb::{PutRequest, RequestOp, request_op};
    let paused = Stored { is_paused: true, ..Stored::default() };
    let mut txn = SettingKeys::of_range(7, 1, &[]).rewrite(&Resolved::default(), &paused).expect("it is a change");
    assert_eq!([is_rewrite(&txn, 7), is_rewrite(&txn, 8), is_rewrite(&Default::default(), 7)], [true, false, false]);
    let put = PutRequest { key: "/other".into(), ..PutRequest::default() };
    txn.success.push(RequestOp { request: Some(request_op::Request::RequestPut(put)) });
    assert!(!is_rewrite(&txn, 7));
}
