//! Lists and changes members with the v2 API.

use ctl_common::print::json_string;
use gotext::Url;
use http::{Method, StatusCode};
use serde_json::Value;

use crate::client::cluster::{Cluster, RequestError};
use crate::client::request::{Request, escape_segment};
use crate::client::transport::HttpResponse;

const PATH: &str = "/v2/members";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// In hexadecimal.
    pub id: String,
    /// Empty if the member has not started yet.
    pub name: String,
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
}

impl Member {
    fn parse(value: &Value) -> Member {
        let text = |name: &str| value[name].as_str().unwrap_or_default().to_owned();
        let list = |name: &str| {
            let items = value[name].as_array().map(Vec::as_slice).unwrap_or_default();
            items.iter().filter_map(Value::as_str).map(str::to_owned).collect()
        };
        Member { id: text("id"), name: text("name"), peer_urls: list("peerURLs"), client_urls: list("clientURLs") }
    }
}

/// All members, sorted by id.
pub async fn list(cluster: &mut Cluster) -> Result<Vec<Member>, RequestError> {
    let response = cluster.send(&Request::get(PATH)).await?;
    response.expect(&[StatusCode::OK])?;
    Ok(response.json()?["members"].as_array().map(|all| all.iter().map(Member::parse).collect()).unwrap_or_default())
}

pub async fn leader(cluster: &mut Cluster) -> Result<Member, RequestError> {
    let response = cluster.send(&Request::get(format!("{PATH}/leader"))).await?;
    response.expect(&[StatusCode::OK])?;
    Ok(Member::parse(&response.json()?))
}

pub async fn add(cluster: &mut Cluster, peer_url: &str) -> Result<Member, RequestError> {
    let urls = [usertext::parse_url(peer_url).map_err(RequestError::Rejected)?];
    let response = cluster.send(&Request::new(Method::POST, PATH).with_json(peer_urls(&urls))).await?;
    response.expect(&[StatusCode::CREATED, StatusCode::CONFLICT])?;
    if response.status == StatusCode::CONFLICT {
        return Err(response.message());
    }
    Ok(Member::parse(&response.json()?))
}

/// Changes the peer URLs of a member. `urls` is separated by commas.
pub async fn update(cluster: &mut Cluster, id: &str, urls: &str) -> Result<(), RequestError> {
    let urls = usertext::parse_url_list(urls).map_err(RequestError::Rejected)?;
    let request = Request::new(Method::PUT, format!("{PATH}/{}", escape_segment(id))).with_json(peer_urls(&urls));
    let response = cluster.send(&request).await?;
    response.expect(&[StatusCode::NO_CONTENT, StatusCode::NOT_FOUND, StatusCode::CONFLICT])?;
    if response.status == StatusCode::NO_CONTENT { Ok(()) } else { Err(response.message()) }
}

pub async fn remove(cluster: &mut Cluster, id: &str) -> Result<(), RequestError> {
    let response = cluster.send(&Request::new(Method::DELETE, format!("{PATH}/{}", escape_segment(id)))).await?;
    response.expect(&[StatusCode::NO_CONTENT, StatusCode::GONE])
}

fn peer_urls(urls: &[Url]) -> String {
    let urls: Vec<String> = urls.iter().map(|url| json_string(&url.to_string())).collect();
    format!("{{\"peerURLs\":[{}]}}", urls.join(","))
}

impl HttpResponse {
    /// Fails if the status is not one of these.
    pub fn expect(&self, expected: &[StatusCode]) -> Result<(), RequestError> {
        if expected.contains(&self.status) {
            return Ok(());
        }
        Err(RequestError::Rejected(format!("unexpected status code {}", self.status.as_u16())))
    }

    pub fn json(&self) -> Result<Value, RequestError> {
        serde_json::from_slice(&self.body)
            .map_err(|error| RequestError::Rejected(format!("the response is not JSON: {error}")))
    }

    /// The message of an error response.
    pub fn message(&self) -> RequestError {
        match self.json() {
            Ok(value) => RequestError::Rejected(value["message"].as_str().unwrap_or_default().to_owned()),
            Err(error) => error,
        }
    }
}
