//! Measures what one caller can do to the others: clients that list everything ([`lists`]), and a user that writes without
//! pause ([`fairness`]).

pub mod fairness;
pub mod lists;
mod probes;
