use super::*;
use proto::etcdserverpb::{DeleteRangeRequest, InternalRaftRequest, TxnRequest};
use state::testing::Machine;
use testkit::Rng;

/// A state with one quota on `q/`.
struct Fixture {
    machine: Machine,
    reservations: Arc<Reservations>,
    quotas: BTreeMap<Bytes, PrefixQuota>,
}

impl Fixture {
    fn new(keys: Option<u64>, bytes: Option<u64>) -> Fixture {
        let quotas = BTreeMap::from([(Bytes::from("q/"), PrefixQuota { keys, bytes })]);
        Fixture { machine: Machine::empty(), reservations: Arc::default(), quotas }
    }

    fn view(&self) -> View {
        self.machine.state.reader().view().kv().clone()
    }

    fn reserve_at(&self, txn: &TxnRequest, now: Instant) -> Result<Reservation, QuotaExceeded> {
        self.reservations.reserve(Write::Txn(txn), &self.quotas, || self.view(), now)
    }

    fn reserve(&self, ops: &[RequestOp]) -> Result<Reservation, QuotaExceeded> {
        self.reserve_at(&txn(ops, &[]), Instant::now())
    }

    fn fits(&self, ops: &[RequestOp]) -> bool {
        self.reserve(ops).map(Reservation::release).is_ok()
    }

    fn apply(&mut self, txn: TxnRequest) {
        self.machine.apply(InternalRaftRequest { txn: Some(txn), ..Default::default() });
    }
}

fn put(key: &str, value_len: usize) -> RequestOp {
    let put = PutRequest { key: key.to_owned().into(), value: vec![0; value_len].into(), ..Default::default() };
    RequestOp { request: Some(Request::RequestPut(put)) }
}

fn delete(key: &str, range_end: &str) -> RequestOp {
    let (key, range_end) = (key.to_owned().into(), range_end.to_owned().into());
    RequestOp { request: Some(Request::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv: false })) }
}

fn txn(success: &[RequestOp], failure: &[RequestOp]) -> TxnRequest {
    TxnRequest { compare: Vec::new(), success: success.to_vec(), failure: failure.to_vec() }
}

fn nested(success: &[RequestOp], failure: &[RequestOp]) -> RequestOp {
    RequestOp { request: Some(Request::RequestTxn(txn(success, failure))) }
}

#[test]
fn a_key_that_is_deleted_and_put_again_frees_nothing() {
    let mut fixture = Fixture::new(Some(2), None);
    fixture.apply(txn(&[put("q/a", 1), put("q/b", 1)], &[]));
    assert!(fixture.fits(&[delete("q/", "\0"), put("q/a", 1), put("q/c", 1)]));
    assert!(!fixture.fits(&[delete("q/", "\0"), put("q/a", 1), put("q/b", 1), put("q/c", 1)]));
    assert!(!fixture.fits(&[delete("q/", "\0"), nested(&[put("q/a", 1), put("q/b", 1)], &[]), put("q/c", 1)]));
}

#[test]
fn a_write_counts_once_from_its_admission_on() {
    let mut fixture = Fixture::new(Some(2), None);
    let first = fixture.reserve(&[put("q/a", 0)]).unwrap();
    fixture.apply(txn(&[put("q/a", 0)], &[]));
    let second = fixture.reserve(&[put("q/b", 0)]).unwrap();
    assert_eq!(
        fixture.reserve(&[put("q/c", 0)]).err().unwrap().to_string(),
        r#"etcdserver: quota of prefix "q/" exceeded: 2 of 2 keys are in use, and the request adds 1"#
    );
    assert!(fixture.fits(&[put("q/b", 0)]) && fixture.fits(&[put("q/a", 900), put("other", 0)]));
    first.release();
    second.release();
    assert!(fixture.fits(&[put("q/c", 0)]));
    assert_eq!(fixture.reservations.lock().reserved, Space::default());
}

#[test]
fn a_write_with_an_unknown_outcome_counts_for_a_while() {
    let (fixture, began) = (Fixture::new(Some(1), None), Instant::now());
    drop(fixture.reserve(&[put("q/a", 0)]).unwrap());
    let other = txn(&[put("q/b", 0)], &[]);
    assert!(fixture.reserve_at(&other, began).is_err());
    assert!(fixture.reserve_at(&other, Instant::now() + UNKNOWN_OUTCOME_HOLD).is_ok());
}

#[test]
fn the_larger_branch_of_a_transaction_counts() {
    let fixture = Fixture::new(Some(1), None);
    assert!(fixture.fits(&[nested(&[put("q/a", 0)], &[put("q/b", 0)])]));
    assert!(!fixture.fits(&[nested(&[], &[put("q/a", 0), put("q/b", 0)])]));
    assert!(!fixture.fits(&[put("q/a", 0), nested(&[put("q/b", 0)], &[])]));
}

#[test]
fn above_the_quota_only_what_does_not_grow_passes() {
    let mut fixture = Fixture::new(Some(1), Some(10));
    fixture.apply(txn(&[put("q/a", 100), put("q/b", 100), put("r", 100)], &[]));
    assert!(fixture.fits(&[put("q/a", 100)]) && fixture.fits(&[put("q/a", 99)]) && !fixture.fits(&[put("q/a", 101)]));
    assert!(fixture.fits(&[put("q/a", 0), put("q/b", 200)]) && !fixture.fits(&[put("q/a", 0), put("q/b", 201)]));
    assert!(fixture.fits(&[delete("q/a", ""), put("q/c", 100)]));
    assert!(fixture.fits(&[delete("a", "q/c"), put("q/c", 100), put("q/d", 100)]));
    assert!(!fixture.fits(&[delete("q/a", ""), delete("q/", "q/b"), put("q/c", 0), put("q/d", 0)]));
    assert!(!fixture.fits(&[delete("r", "\0"), put("q/c", 0)]));
}

/// Admitted writes are applied in random order, or fail.
#[test]
fn no_order_of_concurrent_writes_exceeds_the_quota() {
    let (mut fixture, mut rng) = (Fixture::new(Some(5), Some(120)), Rng(1));
    let (mut in_flight, mut refused, mut full) = (Vec::new(), 0, 0);
    for _ in 0..4000 {
        let first = rng.below(8);
        let [a, b] = [first, (first + 1 + rng.below(7)) % 8].map(|number| format!("q/{number}"));
        let [len_a, len_b] = [(); 2].map(|()| rng.below(50) as usize);
        let request = match rng.below(8) {
            0 => txn(&[delete(&a, "")], &[]),
            1 | 2 => txn(&[delete(&a, ""), put(&b, len_b)], &[]),
            3 => txn(&[put(&a, len_a), put(&b, len_b)], &[]),
            4 => txn(&[put(&a, len_a)], &[put(&b, len_b)]),
            _ => txn(&[put(&a, len_a)], &[]),
        };
        match fixture.reserve_at(&request, Instant::now()) {
            Ok(reservation) => in_flight.push((request, reservation)),
            Err(_) => refused += 1,
        }
        while in_flight.len() as u64 > rng.below(8) {
            let (request, reservation) = in_flight.swap_remove(rng.below(in_flight.len() as u64) as usize);
            fixture.apply(if rng.below(5) == 0 { txn(&request.failure, &[]) } else { request });
            reservation.release();
            let usage = fixture.view().usage(b"q/");
            assert!(usage.keys <= 5 && usage.bytes <= 120, "{usage:?}");
            full += usize::from(usage.keys == 5 || usage.bytes > 110);
        }
    }
    assert!(refused > 100 && full > 100, "{refused} refusals, {full} times full");
}
