//! The v2 API in comparison with a reference: random requests, whose responses, headers and events must be equal, and
//! bad requests.

mod generate;
pub mod hostile;
mod http;
mod normalise;
mod run;
pub mod tree;

pub use self::http::{Connection, Response};
pub use self::run::run;
