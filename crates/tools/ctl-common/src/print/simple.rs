//! `-w simple`: human-readable text.

use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{
    AlarmResponse, DeleteRangeResponse, LeaseTimeToLiveResponse, PutResponse, RangeResponse, TxnResponse, WatchResponse,
};
use proto::mvccpb::KeyValue;

use super::{Health, Output, alarm_name, auth, event_name, files, lease_text, members, table, took_text};

/// The output, line by line. Keys and values need not be UTF-8.
#[derive(Default)]
struct TextBuffer {
    out: Vec<u8>,
    hex: bool,
}

impl TextBuffer {
    fn line(&mut self, text: impl AsRef<[u8]>) {
        self.out.extend_from_slice(text.as_ref());
        self.out.push(b'\n');
    }

    /// A key or value.
    fn bytes(&mut self, bytes: &[u8]) {
        if self.hex {
            self.line(super::cell::hex(bytes));
        } else {
            self.line(bytes);
        }
    }

    fn pair(&mut self, pair: &KeyValue) {
        self.bytes(&pair.key);
        self.bytes(&pair.value);
    }
}

/// All outputs support this format.
pub fn render(response: &Output<'_>, hex: bool, values_only: bool) -> Vec<u8> {
    let mut page = TextBuffer { hex, ..TextBuffer::default() };
    match response {
        Output::Get(response) => get(&mut page, response, values_only),
        Output::Put(response) => put(&mut page, response),
        Output::Delete(response) => delete(&mut page, response),
        Output::Txn(response) => txn(&mut page, response),
        Output::Watch(response) => watch(&mut page, response),
        Output::Grant(response) if !response.error.is_empty() => page.line(&response.error),
        Output::Grant(response) => {
            page.line(format!("lease {} granted with TTL({}s)", lease_text(response.id), response.ttl));
        }
        Output::Revoke(id, _) => page.line(format!("lease {} revoked", lease_text(*id))),
        Output::KeepAlive(response) => {
            page.line(format!("lease {} keepalived with TTL({})", lease_text(response.id), response.ttl));
        }
        Output::TimeToLive { response, keys } => time_to_live(&mut page, response, *keys),
        Output::Leases(response) => {
            page.line(format!("found {} leases", response.leases.len()));
            response.leases.iter().for_each(|lease| page.line(lease_text(lease.id)));
        }
        Output::Alarms(response) => alarms(&mut page, response),
        Output::Health(healths) => healths.iter().for_each(|health| page.line(health_line(health))),
        Output::Members(_) | Output::Status(_) | Output::HashKv(_) => {
            let rows = table::rows(response).map(|(_, rows)| rows).unwrap_or_default();
            rows.iter().for_each(|row| page.line(row.join(", ")));
        }
        Output::Added { .. } | Output::Removed(..) | Output::Updated(..) | Output::Promoted(..) => {
            members::lines(response).iter().for_each(|line| page.line(line));
        }
        Output::Downgrade(action, response) => {
            page.line(format!("Downgrade {action} success, cluster version {}", response.version));
        }
        Output::MoveLeader { from, to } => page.line(format!("Leadership transferred from {from:x} to {to:x}")),
        Output::Auth(output) => page.out = auth::simple(output),
        Output::SnapshotStatus(figures) => page.line(files::snapshot_row(figures).join(", ")),
        Output::FileHash(hash) => page.line(files::hash_row(hash).join(", ")),
    }
    page.out
}

/// The health of an endpoint in one line.
pub fn health_line(health: &Health) -> String {
    let took = took_text(health.took);
    match &health.error {
        None => format!("{} is healthy: successfully committed proposal: took = {took}", health.endpoint),
        Some(error) => format!("{} is unhealthy: failed to commit proposal: {error}", health.endpoint),
    }
}

fn get(page: &mut TextBuffer, response: &RangeResponse, values_only: bool) {
    for pair in &response.kvs {
        if values_only {
            page.bytes(&pair.value);
        } else {
            page.pair(pair);
        }
    }
}

fn put(page: &mut TextBuffer, response: &PutResponse) {
    page.line("OK");
    response.prev_kv.iter().for_each(|pair| page.pair(pair));
}

fn delete(page: &mut TextBuffer, response: &DeleteRangeResponse) {
    page.line(response.deleted.to_string());
    response.prev_kvs.iter().for_each(|pair| page.pair(pair));
}

fn txn(page: &mut TextBuffer, response: &TxnResponse) {
    page.line(if response.succeeded { "SUCCESS" } else { "FAILURE" });
    for response in &response.responses {
        page.line("");
        match &response.response {
            Some(Response::ResponseRange(response)) => get(page, response, false),
            Some(Response::ResponsePut(response)) => put(page, response),
            Some(Response::ResponseDeleteRange(response)) => delete(page, response),
            Some(Response::ResponseTxn(response)) => txn(page, response),
            None => page.line("unexpected response"),
        }
    }
}

fn watch(page: &mut TextBuffer, response: &WatchResponse) {
    for event in &response.events {
        page.line(event_name(event.event_type));
        event.prev_kv.iter().for_each(|pair| page.pair(pair));
        event.kv.iter().for_each(|pair| page.pair(pair));
    }
}

fn time_to_live(page: &mut TextBuffer, response: &LeaseTimeToLiveResponse, keys: bool) {
    let lease = lease_text(response.id);
    if response.granted_ttl == 0 && response.ttl == -1 {
        return page.line(format!("lease {lease} already expired"));
    }
    let mut line =
        format!("lease {lease} granted with TTL({}s), remaining({}s)", response.granted_ttl, response.ttl).into_bytes();
    if keys {
        line.extend_from_slice(b", attached keys([");
        line.extend_from_slice(&response.keys.join(&b" "[..]));
        line.extend_from_slice(b"])");
    }
    page.line(line);
}

fn alarms(page: &mut TextBuffer, response: &AlarmResponse) {
    for alarm in &response.alarms {
        page.line(format!("memberID:{} alarm:{}", alarm.member_id, alarm_name(alarm.alarm)));
    }
}
