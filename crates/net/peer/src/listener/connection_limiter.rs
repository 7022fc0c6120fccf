//! A limit for connections, in total and for each remote address.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use nonpoison::MutexGuard;

use crate::transport::TransportContext;

/// The number of connections.
#[derive(Debug, Default)]
pub(crate) struct ConnectionLimiter {
    total: usize,
    by_address: BTreeMap<Option<IpAddr>, usize>,
}

/// Counts as a connection until it is dropped.
pub(super) struct ConnectionPermit {
    shared: Arc<TransportContext>,
    address: Option<IpAddr>,
}

fn lock(shared: &TransportContext) -> MutexGuard<'_, ConnectionLimiter> {
    shared.connection_limiter.lock()
}

/// Counts a new connection. Returns `None` if a limit is reached.
pub(super) fn acquire(shared: &Arc<TransportContext>, address: Option<IpAddr>) -> Option<ConnectionPermit> {
    let limits = &shared.config.limits;
    let mut counts = lock(shared);
    let from_address = counts.by_address.get(&address).copied().unwrap_or_default();
    if counts.total >= limits.connections_max || from_address >= limits.connections_per_address_max {
        return None;
    }
    counts.total += 1;
    counts.by_address.insert(address, from_address + 1);
    Some(ConnectionPermit { shared: shared.clone(), address })
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut counts = lock(&self.shared);
        counts.total -= 1;
        match counts.by_address.get_mut(&self.address) {
            Some(from_address) if *from_address > 1 => *from_address -= 1,
            _ => drop(counts.by_address.remove(&self.address)),
        }
    }
}
