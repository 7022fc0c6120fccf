//! Reproductions of historical bugs of etcd.

mod backlog;
mod failover;
mod leases;
mod snapshots;
mod store;
mod watches;
