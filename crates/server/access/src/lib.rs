//! Authorization. `proto::calls` and [`table`] list every call with the privilege that it requires. [`Credentials`]
//! identify the caller and check its privileges.
//!
//! Permissions on keys are checked in the same view that is read. A proposal carries its caller, and every member
//! checks the permissions at apply. Proposals of callers without credentials never enter the log.

pub mod connection;
mod credentials;
mod key_rights;
mod limit_keys;
mod proposals;
mod quotas;
pub mod required;
pub mod table;

pub use auth::Login;
pub use credentials::Credentials;
pub use key_rights::WatchingUser;
pub use limit_keys::changes_only_settings;
pub use memory_budget::CallerId;
