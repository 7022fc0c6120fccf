//! Client connections: the threads that serve them, their limit, and the routes of their requests.

mod half_closed;
pub mod http1;
pub mod listen;
mod reclaim;
mod routes;
mod status;
pub mod threads;

pub use routes::Routes;
