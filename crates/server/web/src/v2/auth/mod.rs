//! Users and roles of the v2 API, which the v2 store keeps under `/2`.

mod api;
mod check;
mod objects;
mod store;

pub(super) use check::basic_credentials;
