//! Responses about keys: parses their JSON, and prints them in the three formats.

use cli::exit::Exit;
use cli::print;
use ctl_common::print::json_string;
use serde_json::Value;

use crate::client::cluster::RequestError;
use crate::client::transport::HttpResponse;

const INVALID: &str = "client: response is invalid json. The endpoint is probably not valid etcd cluster endpoint";

/// A key or a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub key: String,
    pub dir: bool,
    pub value: String,
    /// `None` if the response has no list.
    pub nodes: Option<Vec<Node>>,
    pub created: u64,
    pub modified: u64,
    expiration: Option<String>,
    ttl: i64,
}

/// The response to a request on a key, or an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyResponse {
    pub action: String,
    pub node: Node,
    prev: Option<Node>,
    /// The current index of the cluster at the time of the response.
    index: u64,
}

impl Node {
    fn parse(value: &Value) -> Node {
        let text = |name: &str| value[name].as_str().unwrap_or_default().to_owned();
        Node {
            key: text("key"),
            dir: value["dir"].as_bool().unwrap_or(false),
            value: text("value"),
            nodes: value["nodes"].as_array().map(|nodes| nodes.iter().map(Node::parse).collect()),
            created: value["createdIndex"].as_u64().unwrap_or(0),
            modified: value["modifiedIndex"].as_u64().unwrap_or(0),
            expiration: value["expiration"].as_str().map(str::to_owned),
            ttl: value["ttl"].as_i64().unwrap_or(0),
        }
    }

    fn json(&self) -> String {
        let nodes = self.nodes.as_ref().map_or_else(
            || "null".to_owned(),
            |nodes| format!("[{}]", nodes.iter().map(Node::json).collect::<Vec<_>>().join(",")),
        );
        let dir = if self.dir { "\"dir\":true," } else { "" };
        let expiration = self.expiration.as_ref().map(|time| format!(",\"expiration\":{}", json_string(time)));
        let ttl = if self.ttl == 0 { String::new() } else { format!(",\"ttl\":{}", self.ttl) };
        format!(
            "{{\"key\":{},{dir}\"value\":{},\"nodes\":{nodes},\"createdIndex\":{},\"modifiedIndex\":{}{}{ttl}}}",
            json_string(&self.key),
            json_string(&self.value),
            self.created,
            self.modified,
            expiration.unwrap_or_default()
        )
    }
}

impl KeyResponse {
    /// Parses a response. An error response becomes the error that it contains.
    pub fn parse(response: &HttpResponse) -> Result<KeyResponse, RequestError> {
        let is_fine = matches!(response.status.as_u16(), 200 | 201);
        if is_fine && response.body.is_empty() {
            return Err(RequestError::Rejected("client: response body is empty".into()));
        }
        let invalid = || RequestError::Rejected(INVALID.into());
        let value: Value = serde_json::from_slice(&response.body).map_err(|error| {
            let too_deep = error.to_string().starts_with("recursion limit");
            if too_deep {
                RequestError::Rejected("client: the directory is nested too deeply to be shown".into())
            } else {
                invalid()
            }
        })?;
        if !is_fine {
            let (message, cause) = (value["message"].as_str(), value["cause"].as_str());
            return Err(RequestError::Rejected(format!(
                "{}: {} ({}) [{}]",
                value["errorCode"].as_i64().unwrap_or(0),
                message.unwrap_or_default(),
                cause.unwrap_or_default(),
                value["index"].as_u64().unwrap_or(0)
            )));
        }
        if !value["node"].is_object() {
            return Err(invalid());
        }
        Ok(KeyResponse {
            action: value["action"].as_str().unwrap_or_default().to_owned(),
            node: Node::parse(&value["node"]),
            prev: value["prevNode"].is_object().then(|| Node::parse(&value["prevNode"])),
            index: response.index,
        })
    }

    /// Prints the response. An unknown format only causes a message on standard error, because the request has
    /// succeeded.
    pub fn print(&self, format: &str) -> Result<(), Exit> {
        let is_delete = self.action == "delete";
        let prev_value = || self.prev.as_ref().map(|prev| format!("PrevNode.Value: {}\n", prev.value));
        match format {
            "simple" if is_delete => print(&prev_value().unwrap_or_else(|| "PrevNode.Value: \n".to_owned())),
            "simple" => print(&format!("{}\n", self.node.value)),
            "extended" => {
                let value = if is_delete { String::new() } else { format!("\n{}\n", self.node.value) };
                print(&format!(
                    "Key: {}\nCreated-Index: {}\nModified-Index: {}\n{}TTL: {}\nIndex: {}\n{value}",
                    self.node.key,
                    self.node.created,
                    self.node.modified,
                    prev_value().unwrap_or_default(),
                    self.node.ttl,
                    self.index
                ))
            }
            "json" => {
                let prev = self.prev.as_ref().map_or_else(|| "null".to_owned(), Node::json);
                let (action, node) = (json_string(&self.action), self.node.json());
                print(&format!("{{\"action\":{action},\"node\":{node},\"prevNode\":{prev}}}\n"))
            }
            other => {
                cli::errln!("Unsupported output format: {other}");
                Ok(())
            }
        }
    }
}
