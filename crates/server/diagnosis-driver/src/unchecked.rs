//! Counts the instances with a health check, in a cluster where no member runs the service registry. Counting reads
//! each record, so a result is cached for a hundred times as long as it took to compute.

use mvcc::Image;
use proto::quoratepb::ServiceFacts;
use registry::{Instance, Key};
use runtime::latest::Background;
use std::time::Instant;

const REUSE_FACTOR: u32 = 100;

#[derive(Default)]
pub struct Unchecked(Background<Option<Counted>>);

#[derive(Clone)]
struct Counted {
    instances: usize,
    stale_at: Instant,
}

impl Unchecked {
    /// `None` if no service is registered, or while the number is not known.
    pub async fn facts(&self, keys: Image) -> Option<ServiceFacts> {
        let (first, end) = mvcc::prefix::range(registry::PREFIX.as_bytes());
        keys.keys(first, &end).next()?;
        let mut counted = self.0.last().filter(|counted| Instant::now() < counted.stale_at);
        if counted.is_none() {
            counted = self.0.refresh(move || Some(count(&keys, first, &end))).await;
        }
        Some(ServiceFacts { unchecked_instances: counted?.instances as i64, ..ServiceFacts::default() })
    }
}

fn count(keys: &Image, first: &[u8], end: &[u8]) -> Counted {
    let began = Instant::now();
    let instances = keys.keys(first, end).filter(|(key, _)| has_check(keys, key)).count();
    Counted { instances, stale_at: began + began.elapsed() * REUSE_FACTOR }
}

/// No member would check a record that is invalid or can't be read.
fn has_check(keys: &Image, key: &[u8]) -> bool {
    let (Ok(Key::Instance(id)), Ok(Some(pair))) = (Key::parse(key), keys.get_kv(key, 0)) else { return false };
    Instance::read(&id, &pair.value, pair.mod_revision, pair.lease).is_ok_and(|instance| instance.check.is_some())
}
