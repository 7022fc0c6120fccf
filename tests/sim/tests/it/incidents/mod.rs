//! Reproductions of historical bugs of etcd.

mod leases;
mod snapshots;
mod store;
mod watches;
