//! The contents of a scenario file. An unknown field is an error.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;

use super::json::Json;
use super::stub::Route;
use crate::transcripts::scenario::replacement;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Scenario {
    pub name: String,
    pub about: String,
    pub cluster: Option<usize>,
    pub hosts: Vec<String>,
    pub member_args: Vec<String>,
    pub enable_v2: Option<bool>,
    pub tls: Option<Tls>,
    pub cors_headers: bool,
    pub steps: Vec<Step>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Tls {
    /// The common names of the client certificates.
    pub clients: Vec<String>,
    pub client_cert_auth: bool,
    /// The certificate for the runner's own requests.
    pub probe_cert: Option<String>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Step {
    // Options of several kinds of steps. Times are in seconds.
    pub note: Option<String>,
    pub soft: bool,
    pub unrecorded: bool,
    pub on: Option<String>,
    pub timeout: Option<f64>,
    pub settle: Option<f64>,
    pub cert: Option<String>,
    pub capture: BTreeMap<String, String>,
    pub new_id: Vec<String>,
    pub loose: Vec<String>,
    pub scrub: Vec<(String, String)>,
    pub signal: Option<String>,
    pub args: Vec<String>,

    // Requests.
    pub http: Option<String>,
    pub port: Port,
    pub headers: BTreeMap<String, String>,
    pub form: Option<Json>,
    pub json: Option<Json>,
    pub body: Option<String>,
    pub basic: Option<String>,
    pub resort: bool,
    pub poll: Option<String>,
    pub until: Until,
    pub quiet: bool,
    pub watch: Option<String>,
    pub headers_within: Option<f64>,
    pub join: Option<String>,
    pub events: Option<usize>,
    pub fill: Option<usize>,
    pub path: String,
    pub metrics: Option<Vec<String>>,
    pub hide_values: bool,

    // The command line.
    pub cli: Option<Vec<String>>,
    pub cli_bg: Option<String>,
    pub cli_join: Option<String>,
    pub stdin: Option<String>,
    pub env: BTreeMap<String, Option<String>>,
    pub endpoints: Option<String>,
    pub no_tls_flags: bool,
    pub unordered: Vec<String>,
    pub drop: Vec<String>,

    // Servers.
    pub start: Option<String>,
    pub bare: bool,
    pub again: bool,
    pub config: Option<String>,
    pub initial_cluster: Option<String>,
    pub wait: Wait,
    pub stop: Option<String>,
    pub log: Option<String>,
    pub pattern: String,
    pub stub: Option<String>,
    pub routes: BTreeMap<String, Route>,
    pub stub_log: Option<String>,

    // Files and pauses.
    pub files: Option<String>,
    pub readfile: Option<String>,
    pub snapshot: Option<String>,
    pub node: Option<String>,
    pub fs: Option<String>,
    pub sleep: Option<f64>,
}

/// A port of a host. The value is the offset from the host's first port.
#[derive(Clone, Copy, Default, PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Port {
    #[default]
    Client = 0,
    Peer = 1,
}

/// What a `start` step waits for.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Wait {
    #[default]
    Ready,
    Port,
    Exit,
    None,
}

/// The conditions that end a `poll` step.
#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Until {
    pub status: Option<u16>,
    pub contains: String,
    pub error: bool,
}

impl Step {
    /// The host or role that receives the request.
    pub fn host(&self) -> &str {
        self.on.as_deref().unwrap_or("m0")
    }

    pub fn timeout_or(&self, secs: f64) -> Duration {
        Duration::from_secs_f64(self.timeout.unwrap_or(secs))
    }

    pub fn settle_or(&self, secs: f64) -> Duration {
        Duration::from_secs_f64(self.settle.unwrap_or(secs))
    }

    pub fn has_argument(&self, argument: &str) -> bool {
        self.cli.iter().flatten().any(|given| given == argument)
    }

    /// Applies the step's own replacements.
    pub fn scrubbed(&self, value: Json) -> Result<Json, String> {
        self.scrub.iter().try_fold(value, |value, (pattern, with)| {
            if let Some(literal) = repeated_letter(pattern) {
                return Ok(value.map_strings(&|text| text.replace(&literal, with)));
            }
            let (pattern, with) = replacement(pattern, with)?;
            Ok(value.map_strings(&|text| pattern.replace_all(text, &with).into_owned()))
        })
    }

    /// The title of an `http` step in the transcript.
    pub fn request_title(&self, line: &str) -> String {
        let parts = [
            Some(line.to_owned()),
            self.form.as_ref().map(|form| format!(" form={}", form.spaced())),
            self.json.as_ref().map(|json| format!(" json={}", json.spaced())),
            self.body.as_deref().map(|body| format!(" body={}", Json::from(body))),
            self.basic.as_ref().map(|user| format!(" as {user}")),
            self.on.as_ref().map(|host| format!(" @{host}")),
        ];
        parts.into_iter().flatten().collect()
    }

    /// The title of a `cli` step in the transcript.
    pub fn command_title(&self, arguments: &[String]) -> String {
        let input = self.stdin.as_ref().map(|input| format!(" <<< '{}'", input.escape_debug()));
        format!("etcdctl {}{}", arguments.join(" "), input.unwrap_or_default())
    }
}

/// The text that a pattern such as `x{2000000}` matches. Such a count exceeds the size limit of a compiled pattern.
fn repeated_letter(pattern: &str) -> Option<String> {
    let (letter, count) = pattern.strip_suffix('}')?.split_once('{')?;
    let count = count.parse().ok()?;
    matches!(letter.as_bytes(), [b'a'..=b'z']).then(|| letter.repeat(count))
}
