//! Calls to one member through its JSON gateway, which etcd has too. A call that fails in any way returns `None`,
//! since members are expected to be down, frozen or without a majority.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::str::FromStr;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use operator::{Member, MemberState};
use serde_json::{Value, json};

use crate::network::{PEER_PORT, machine_in};

#[derive(Clone, Copy)]
pub struct Gateway {
    pub address: SocketAddr,
    pub timeout: Duration,
}

pub fn encode(text: &str) -> String {
    STANDARD.encode(text)
}

fn decode(value: &Value) -> Option<String> {
    String::from_utf8(STANDARD.decode(value.as_str().unwrap_or_default()).ok()?).ok()
}

/// Numbers of 64 bits come as strings, and a zero is left out.
pub fn number<T: FromStr + Default>(value: &Value) -> T {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    text.parse().unwrap_or_default()
}

impl Gateway {
    /// The status and the body. With HTTP/1.0 the body has no chunks.
    pub fn request(&self, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
        let mut stream = TcpStream::connect_timeout(&self.address, self.timeout).ok()?;
        stream.set_read_timeout(Some(self.timeout)).ok()?;
        let head = format!("{method} {path} HTTP/1.0\r\nHost: {}\r\nContent-Length: {}", self.address, body.len());
        stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).ok()?;
        let mut reader = BufReader::new(stream);
        let lines = reader.by_ref().lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).map(|line| line.to_lowercase()).collect();
        let status = head.first()?.split(' ').nth(1)?.parse().ok()?;
        // At its peer URL, etcd often keeps the connection open for seconds after the body.
        let length = head.iter().find_map(|line| line.strip_prefix("content-length:")?.trim().parse().ok());
        let mut body = String::new();
        reader.take(length.unwrap_or(u64::MAX)).read_to_string(&mut body).ok()?;
        Some((status, body))
    }

    pub fn call(&self, path: &str, request: Value) -> Option<Value> {
        let (_, body) = self.request("POST", &format!("/v3/{path}"), &request.to_string()).filter(|it| it.0 == 200)?;
        serde_json::from_str(&body).ok()
    }

    pub fn put(&self, key: &str, value_bytes: usize) -> Option<Value> {
        self.call("kv/put", json!({"key": encode(key), "value": encode(&"v".repeat(value_bytes))}))
    }

    pub fn can_read(&self) -> bool {
        self.call("kv/range", json!({"key": encode("none")})).is_some()
    }

    /// The keys and values in a folder such as `a/`, without that prefix, by a linearizable read.
    pub fn read_folder(&self, folder: &str) -> Option<BTreeMap<String, String>> {
        self.range(folder, json!({}))
    }

    fn range(&self, folder: &str, mut request: Value) -> Option<BTreeMap<String, String>> {
        request["key"] = encode(folder).into();
        request["range_end"] = encode(&format!("{}0", folder.strip_suffix('/')?)).into();
        let response = self.call("kv/range", request)?;
        let pair =
            |pair: &Value| Some((decode(&pair["key"])?.strip_prefix(folder)?.to_owned(), decode(&pair["value"])?));
        response["kvs"].as_array().into_iter().flatten().map(pair).collect()
    }

    /// The members as this one has applied them. They come from its peer URL, where a learner tells them too.
    pub fn members(&self) -> Option<BTreeMap<u64, Member>> {
        let peer = Gateway { address: SocketAddr::new(self.address.ip(), PEER_PORT), ..*self };
        let (_, body) = peer.request("GET", "/members", "")?;
        let member = |member: &Value| {
            let host = machine_in(member["peerURLs"][0].as_str()?)?;
            Some((member["id"].as_u64()?, Member { host, is_learner: member["isLearner"] == true }))
        };
        serde_json::from_str::<Vec<Value>>(&body).ok()?.iter().map(member).collect()
    }

    pub fn state(&self) -> Option<MemberState> {
        let status = self.call("maintenance/status", json!({}))?;
        let applied_index = number(&status["raftAppliedIndex"]);
        let members = self.members()?;
        let hash = self.call("maintenance/hashkv", json!({}));
        let settings = self.range("/quorate/cluster/", json!({"serializable": true}))?;
        let later = self.call("maintenance/status", json!({}))?;
        let revision = number(&status["header"]["revision"]);
        let has_same_revision = number::<i64>(&later["header"]["revision"]) == revision;
        // Without a majority the answer takes seconds, during which no other member would be looked at.
        let impatient = Gateway { timeout: self.timeout / 2, ..*self };
        Some(MemberState {
            cluster: number(&status["header"]["cluster_id"]),
            id: number(&status["header"]["member_id"]),
            is_ready: impatient.request("GET", "/readyz", "").is_some_and(|(status, _)| status == 200),
            applied_index,
            is_consistent: has_same_revision && number::<u64>(&later["raftAppliedIndex"]) == applied_index,
            members,
            revision,
            hash: hash.map(|hash| (number(&hash["compact_revision"]), number(&hash["hash"]))),
            size: settings.get("size").and_then(|size| size.parse().ok()),
            is_paused: settings.get("paused").is_some_and(|paused| paused == "true"),
        })
    }
}
