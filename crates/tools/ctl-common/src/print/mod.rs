//! Prints responses in the format of `--write-out`.
//!
//! Each format has a function that renders an [`Output`]. It returns `None` if the format does not support that output.

mod auth;
pub mod cell;
mod columns;
mod fields;
mod files;
mod json;
mod limits;
mod members;
mod protobuf;
mod services;
mod simple;
mod table;
mod usage;

pub use auth::AuthOutput;
pub use columns::columns;
pub use json::string as json_string;
pub use limits::Limit;
pub use services::ServiceView;
pub use simple::health_line;
pub use table::draw as draw_table;

use std::time::Duration;

use cli::exit::Exit;
use cli::{TypedFlag, write_stdout};
use proto::etcdserverpb::{
    AlarmResponse, DeleteRangeResponse, DowngradeResponse, HashKvResponse, LeaseGrantResponse, LeaseKeepAliveResponse,
    LeaseLeasesResponse, LeaseRevokeResponse, LeaseTimeToLiveResponse, MemberAddResponse, MemberListResponse,
    MemberPromoteResponse, MemberRemoveResponse, MemberUpdateResponse, PutResponse, RangeResponse, StatusResponse,
    TxnResponse, WatchResponse,
};

pub const WRITE_OUT: TypedFlag<String> =
    TypedFlag::new("write-out", "simple", "output format (fields, json, protobuf, simple, table)").short('w');

/// The output formats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Simple,
    Json,
    Fields,
    Table,
    Protobuf,
}

impl Format {
    const ALL: [Format; 5] = [Format::Simple, Format::Json, Format::Fields, Format::Table, Format::Protobuf];

    pub fn name(self) -> &'static str {
        match self {
            Format::Simple => "simple",
            Format::Json => "json",
            Format::Fields => "fields",
            Format::Table => "table",
            Format::Protobuf => "protobuf",
        }
    }

    /// The value of `--write-out`.
    pub fn parse(name: &str) -> Result<Format, Exit> {
        let found = Format::ALL.into_iter().find(|format| format.name() == name);
        found.ok_or_else(|| Exit::bad_feature("unsupported output format"))
    }
}

/// The result of a health check.
pub struct Health {
    pub endpoint: String,
    pub took: Duration,
    /// The reason if the endpoint is unhealthy.
    pub error: Option<String>,
}

/// The statistics of a snapshot file.
pub struct SnapshotStatus {
    pub hash: u32,
    pub revision: i64,
    pub total_keys: u64,
    pub total_size: u64,
    pub version: String,
}

/// The hash of a database file.
pub struct FileHash {
    pub hash: u32,
    pub hash_revision: i64,
    pub compact_revision: i64,
}

/// Everything that can be printed in several formats.
pub enum Output<'a> {
    Get(&'a RangeResponse),
    Put(&'a PutResponse),
    Delete(&'a DeleteRangeResponse),
    Txn(&'a TxnResponse),
    Watch(&'a WatchResponse),
    Grant(&'a LeaseGrantResponse),
    /// With the id of the lease, which the response does not contain.
    Revoke(i64, &'a LeaseRevokeResponse),
    KeepAlive(&'a LeaseKeepAliveResponse),
    TimeToLive {
        response: &'a LeaseTimeToLiveResponse,
        keys: bool,
    },
    Leases(&'a LeaseLeasesResponse),
    Alarms(&'a AlarmResponse),
    Members(&'a MemberListResponse),
    /// With the name of the new member, which the response does not contain, and its URLs as the user wrote them.
    Added {
        name: &'a str,
        peer_urls: &'a str,
        response: &'a MemberAddResponse,
    },
    /// These three with the id of the member, which the response does not contain.
    Removed(u64, &'a MemberRemoveResponse),
    Updated(u64, &'a MemberUpdateResponse),
    Promoted(u64, &'a MemberPromoteResponse),
    Health(&'a [Health]),
    Status(&'a [(String, StatusResponse)]),
    HashKv(&'a [(String, HashKvResponse)]),
    MoveLeader {
        from: u64,
        to: u64,
    },
    /// With the action: `validate`, `enable` or `cancel`.
    Downgrade(&'static str, &'a DowngradeResponse),
    Auth(&'a AuthOutput<'a>),
    SnapshotStatus(&'a SnapshotStatus),
    FileHash(&'a FileHash),
}

/// The output settings.
#[derive(Clone, Copy, Debug)]
pub struct Printer {
    pub format: Format,
    pub hex: bool,
    /// `get --print-value-only`
    pub values_only: bool,
}

impl Printer {
    /// Prints the output. Fails if the format does not support it.
    pub fn print(&self, response: &Output<'_>) -> Result<(), Exit> {
        match self.render(response) {
            Some(bytes) => write_stdout(&bytes),
            None => Err(Exit::bad_feature(format!("{} not supported as output format", self.format.name()))),
        }
    }

    fn render(&self, response: &Output<'_>) -> Option<Vec<u8>> {
        match self.format {
            Format::Simple => Some(simple::render(response, self.hex, self.values_only)),
            Format::Json => Some(json::render(response, self.hex).into_bytes()),
            Format::Fields => fields::render(response, self.hex).map(String::into_bytes),
            Format::Table => table::render(response).map(String::into_bytes),
            Format::Protobuf => protobuf::render(response),
        }
    }
}

fn alarm_name(alarm: i32) -> String {
    use proto::etcdserverpb::AlarmType;
    AlarmType::try_from(alarm).map_or_else(|_| alarm.to_string(), |alarm| alarm.as_str_name().to_owned())
}

/// `PUT` or `DELETE`.
fn event_name(event: i32) -> &'static str {
    if event == proto::mvccpb::event::EventType::Delete as i32 { "DELETE" } else { "PUT" }
}

/// A lease id with 16 digits.
fn lease_text(id: i64) -> String {
    format!("{id:016x}")
}

/// A duration in Go's format.
fn took_text(took: Duration) -> String {
    gotext::format_duration(i128::try_from(took.as_nanos()).unwrap_or(i128::MAX))
}

/// A list in one cell of a table.
fn list_text(items: &[String]) -> String {
    items.join(", ")
}

#[cfg(test)]
mod tests;
