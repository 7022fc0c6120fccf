//! The v2 API in the table of permissions, tested while v3 authentication is on: without credentials, with a user
//! without permissions, and with root, by token and by password.

use super::{Caller, add, enable, login};
use crate::common::Server;
use access::table::{self, Call, V2_CALLS};
use client::rpc::etcdserverpb::auth_client::AuthClient;
use proto::authpb::permission::Type;
use proto::calls::Privilege;
use std::time::Duration;
use testkit::TempDir;
use testkit::http::Exchange;

const TIMEOUT: Duration = Duration::from_secs(30);
/// `eve:eve-pw`, `root:root-pw`, `root:guess`, `nobody:pw`.
const EVE: &str = "Basic ZXZlOmV2ZS1wdw==";
const ROOT: &str = "Basic cm9vdDpyb290LXB3";
const WRONG: [&str; 2] = ["Basic cm9vdDpndWVzcw==", "Basic bm9ib2R5OnB3"];

/// The requests of a row. None changes what another one reads.
fn requests(call: &Call) -> Vec<(&'static str, &'static str)> {
    match *call {
        table::V2_KEYS => vec![
            ("GET", "/v2/keys/"),
            ("GET", "/v2/keys/none?quorum=true"),
            ("PUT", "/v2/keys/a?value=1"),
            ("POST", "/v2/keys/queue"),
            ("DELETE", "/v2/keys/a"),
        ],
        table::V2_MEMBERS_READ => vec![("GET", "/v2/members"), ("GET", "/v2/members/leader")],
        table::V2_MEMBERS => vec![("POST", "/v2/members"), ("DELETE", "/v2/members/1"), ("PUT", "/v2/members/1")],
        table::V2_MACHINES => vec![("GET", "/v2/machines")],
        table::V2_STATS => vec![("GET", "/v2/stats/self"), ("GET", "/v2/stats/store"), ("GET", "/v2/stats/leader")],
        table::V2_AUTH_STATUS => vec![("GET", "/v2/auth/enable")],
        table::V2_AUTH => vec![
            ("GET", "/v2/auth/users"),
            ("PUT", "/v2/auth/users/eve"),
            ("DELETE", "/v2/auth/users/eve"),
            ("GET", "/v2/auth/roles/root"),
            ("DELETE", "/v2/auth/enable"),
        ],
        table::LOG_LEVEL => vec![("PUT", "/config/local/log")],
        _ => panic!("what does {call:?} stand for?"),
    }
}

fn is_let(port: u16, method: &str, path: &str, shown: Option<&str>) -> bool {
    let headers: Vec<(&str, &str)> = shown.iter().map(|text| ("Authorization", *text)).collect();
    let address = format!("127.0.0.1:{port}");
    let mut exchange = Exchange::begin(&address, method, path, &headers, Some(b"")).expect("sent");
    exchange.set_timeout(TIMEOUT).expect("set");
    exchange.head().expect("an answer") != 401
}

#[tokio::test]
async fn the_v2_api_enforces_the_table() {
    let scratch = TempDir::new("walk-v2");
    let server = Server::start(&scratch.path().join("m1.etcd"), &["--enable-v2", "--bcrypt-cost=4"]).await;
    let root = enable(&server).await;
    add(&mut AuthClient::new(server.channel().await), &root, "eve", Type::Readwrite, ("a", "b")).await;
    let Caller(eve) = login(&server, "eve", "eve-pw").await.expect("eve logs in");
    let Caller(root) = login(&server, "root", "root-pw").await.expect("root logs in");
    for call in V2_CALLS {
        for (method, path) in requests(call) {
            let is_let = |shown| is_let(server.port, method, path, shown);
            let by = |right: &[Privilege]| right.contains(&call.privilege);
            for stranger in [None, Some(WRONG[0]), Some(WRONG[1]), Some("nobody.1"), Some("Basic ?")] {
                assert_eq!(is_let(stranger), by(&[Privilege::Open]), "{method} {path} by {stranger:?}");
            }
            for powerless in [eve.as_deref(), Some(EVE)] {
                assert_eq!(
                    is_let(powerless),
                    by(&[Privilege::Open, Privilege::AnyUser]),
                    "{method} {path} by {powerless:?}"
                );
            }
            for administrator in [root.as_deref(), Some(ROOT)] {
                assert!(is_let(administrator), "{method} {path} by root");
            }
        }
    }
    server.stop();
}
