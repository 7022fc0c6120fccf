//! Commands on members, endpoints and the cluster as a whole.

pub mod alarm;
mod compare;
pub mod defrag;
pub mod downgrade;
pub mod endpoint;
pub mod member;
pub mod move_leader;
pub mod snapshot;
mod snapshot_freshness;
mod snapshot_target;
mod snapshot_v2;
