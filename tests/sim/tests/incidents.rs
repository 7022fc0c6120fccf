//! Reproductions of historical bugs of etcd.

#[path = "incidents/leases.rs"]
mod leases;
#[path = "incidents/snapshots.rs"]
mod snapshots;
#[path = "incidents/store.rs"]
mod store;
#[path = "incidents/watches.rs"]
mod watches;
