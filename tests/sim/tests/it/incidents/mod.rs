//! Reproductions of historical bugs of etcd.

mod backlog;
mod leases;
mod snapshots;
mod store;
mod watches;
