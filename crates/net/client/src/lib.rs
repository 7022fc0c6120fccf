//! Client of the v3 API.
//!
//! - [`Client`] balances calls over the endpoints of a cluster, repeats them where that is safe, and logs in with
//!   [`Credentials`]. [`methods`] lists the unary calls.
//! - [`Watch`] and [`KeepAlive`] continue after a broken connection.
//! - [`concurrency`] has locks and elections that are compatible with etcd's client library.
//! - [`rpc`] has the generated services, for callers that need none of this.
//!
//! Everything runs on the caller's tokio runtime, which may be a current-thread runtime.

mod auth;
mod client;
pub mod concurrency;
mod config;
mod dial;
mod error;
mod failure;
pub mod http1;
mod https_proxy;
mod lease;
mod method;
mod monitored_stream;
mod pool;
mod raw;
mod watch;

pub use client::Client;
pub use config::{AttemptObserver, Config, Credentials, FailedAttempt, MAX_RECV_BYTES, MAX_SEND_BYTES, connector};
pub use error::{Error, code_name};
pub use failure::Failure;
pub use https_proxy::use_https_proxy;
pub use lease::{KeepAlive, keep_alive_once};
pub use method::{Method, methods, streams};
pub use pool::Connection;
pub use raw::RawCodec;
pub use tonic::Code;
pub use watch::{Watch, end_reason};

/// The services as generated from `/proto`, one module per package.
pub mod rpc {
    macro_rules! package {
        ($($name:ident, $file:literal;)*) => {
            $(
                #[allow(clippy::all, missing_docs, reason = "generated code")]
                #[rustfmt::skip]
                pub mod $name {
                    include!(concat!("generated/", $file));
                }
            )*
        };
    }

    package! {
        etcdserverpb, "etcdserverpb.rs";
        health, "grpc.health.v1.rs";
        quoratepb, "quoratepb.rs";
        v3electionpb, "v3electionpb.rs";
        v3lockpb, "v3lockpb.rs";
    }
}
