//! What the writers know about the objects of one kind, and so what the store must hold. No I/O.
//!
//! An object has one write in progress at most, and each write compares the object's revision. So however many writes of an
//! object end without a response, at most one of them takes effect.

/// The state of an object in the store. The default is that of an object that does not exist.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    pub revision: i64,
    pub version: u32,
}

pub struct Ledger {
    objects: Vec<Object>,
}

#[derive(Clone, Copy, Default)]
struct Object {
    known: Stored,
    is_being_written: bool,
    /// A write that follows `known` has got no response.
    is_uncertain: bool,
}

impl Ledger {
    pub fn new(count: usize) -> Ledger {
        Ledger { objects: vec![Object::default(); count] }
    }

    /// Begins a write, and returns the state that it replaces. `None` if the last write of this object has not ended.
    pub fn begin(&mut self, number: usize) -> Option<Stored> {
        let object = &mut self.objects[number];
        let was_being_written = std::mem::replace(&mut object.is_being_written, true);
        (!was_being_written).then_some(object.known)
    }

    /// Ends a write that the store has acknowledged.
    pub fn acknowledge(&mut self, number: usize, revision: i64) {
        let known = Stored { revision, version: self.objects[number].known.version + 1 };
        self.objects[number] = Object { known, ..Object::default() };
    }

    /// Ends a write that may take effect or not.
    pub fn abandon(&mut self, number: usize) {
        let object = &mut self.objects[number];
        (object.is_being_written, object.is_uncertain) = (false, true);
    }

    /// Takes the state that a failed comparison has found; the write goes on. Fails unless an abandoned write explains
    /// it.
    pub fn conflict(&mut self, number: usize, found: Stored) -> Result<(), String> {
        let is_as_expected = found == self.objects[number].known;
        let outcome = self.check(number, found);
        self.objects[number] = Object { known: found, is_being_written: true, is_uncertain: false };
        if is_as_expected { Err(format!("object {number} is unchanged, but a comparison has failed")) } else { outcome }
    }

    /// Fails if the object cannot be in this state.
    pub fn check(&self, number: usize, found: Stored) -> Result<(), String> {
        let Object { known, is_uncertain, .. } = self.objects[number];
        let is_next = found.version == known.version + 1 && found.revision > known.revision;
        if found == known || (is_next && is_uncertain) {
            return Ok(());
        }
        Err(format!("object {number} is {found:?}, but its last acknowledged write made it {known:?}"))
    }

    /// Fails if nobody can have created the object.
    pub fn check_created(&self, number: usize) -> Result<(), String> {
        let Object { known, is_uncertain, .. } = self.objects[number];
        if known.version > 0 || is_uncertain { Ok(()) } else { Err(format!("object {number} was never written")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Stored = Stored { revision: 10, version: 1 };
    const SECOND: Stored = Stored { revision: 20, version: 2 };
    const THIRD: Stored = Stored { revision: 30, version: 3 };

    fn written_once() -> Ledger {
        let mut ledger = Ledger::new(1);
        ledger.acknowledge(0, FIRST.revision);
        ledger
    }

    fn allowed(ledger: &Ledger) -> Vec<Stored> {
        [Stored::default(), FIRST, SECOND, THIRD].into_iter().filter(|found| ledger.check(0, *found).is_ok()).collect()
    }

    #[test]
    fn an_acknowledged_write_must_be_stored() {
        let mut ledger = written_once();
        assert_eq!(allowed(&ledger), [FIRST]);
        assert_eq!(ledger.begin(0), Some(FIRST));
        assert_eq!(ledger.begin(0), None);
        ledger.acknowledge(0, SECOND.revision);
        assert_eq!(allowed(&ledger), [SECOND]);
    }

    #[test]
    fn at_most_one_of_the_abandoned_writes_takes_effect() {
        let mut ledger = written_once();
        for _ in 0..2 {
            assert_eq!(ledger.begin(0), Some(FIRST));
            ledger.abandon(0);
            assert_eq!(allowed(&ledger), [FIRST, SECOND]);
        }
        ledger.begin(0);
        assert_eq!(ledger.conflict(0, SECOND), Ok(()));
        assert_eq!(allowed(&ledger), [SECOND]);
        ledger.acknowledge(0, THIRD.revision);
        assert_eq!(allowed(&ledger), [THIRD]);
    }

    #[test]
    fn a_conflict_needs_an_abandoned_write() {
        for found in [Stored::default(), FIRST, SECOND] {
            let mut ledger = written_once();
            ledger.begin(0);
            assert!(ledger.conflict(0, found).is_err(), "{found:?}");
        }
    }
}
