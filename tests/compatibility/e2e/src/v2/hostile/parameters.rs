//! Each parameter with invalid values of all kinds, with each method, in the query and in the body.

use super::{FOLDER, FORM};
use crate::v2::generate::Request;

const NAMES: [&str; 14] = [
    "prevIndex",
    "waitIndex",
    "recursive",
    "sorted",
    "wait",
    "dir",
    "quorum",
    "stream",
    "prevValue",
    "noValueOnSuccess",
    "ttl",
    "prevExist",
    "refresh",
    "value",
];
/// Form-encoded values. None is a short TTL, since keys would not expire at the same time on both servers.
const VALUES: [&str; 34] = [
    "",
    "%20",
    "1%20",
    "-1",
    "%2B1",
    "1.5",
    "1e3",
    "0x10",
    "1_000",
    "00000000000000000000000000000099999",
    "%D9%A1",
    "18446744073709551616",
    "99999999999999999999999999999999999999999999",
    "NaN",
    "true",
    "false",
    "TRUE",
    "tRUE",
    "t",
    "F",
    "yes",
    "null",
    "[]",
    "%7B%22a%22:1%7D",
    "%00",
    "%ff%fe",
    "%ed%a0%80",
    "%f0%9f%a6%80",
    "%",
    "%zz",
    "%2",
    "a;b",
    "%0d%0aX-Etcd-Index:%201",
    "%25%32%35",
];

/// All requests. Some are valid.
pub fn requests() -> Vec<Request> {
    let mut all = Vec::new();
    for name in NAMES {
        for value in VALUES.map(str::to_owned).into_iter().chain(["9".repeat(20_000), "x".repeat(20_000)]) {
            for method in ["GET", "HEAD", "PUT", "POST", "DELETE"] {
                let waits = name == "wait" && matches!(value.as_str(), "true" | "TRUE" | "t");
                if !(waits && method == "GET") {
                    all.push(request(method, name, &value, false));
                }
                if matches!(method, "PUT" | "POST" | "DELETE") {
                    all.push(request(method, name, &value, true));
                }
            }
        }
    }
    all
}

/// Alternates between files and directories.
fn request(method: &'static str, name: &str, value: &str, in_body: bool) -> Request {
    let key = ["file", "dir", "none"][(name.len() + value.len() + method.len()) % 3];
    let parameter = format!("{name}={value}");
    let target = format!("{FOLDER}/{key}");
    match in_body {
        true => Request { method, target, headers: vec![FORM], body: parameter },
        false => Request { method, target: format!("{target}?{parameter}"), headers: vec![], body: String::new() },
    }
}
