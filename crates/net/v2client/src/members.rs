//! Requests the member list of a cluster from the peer port of a member.

use std::time::Duration;

use bytes::Bytes;
use http::{Request, StatusCode};
use http_body_util::Full;
use netio::http1::HttpClient;
use serde::Deserialize;

/// The largest accepted list.
const LIST_BYTES_MAX: usize = 4 << 20;

/// The URLs of all members of a cluster. Each list is sorted, without duplicates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
}

/// Why the member list could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct MembersError(String);

#[derive(Deserialize)]
struct Member {
    #[serde(rename = "peerURLs", default)]
    peer_urls: Vec<String>,
    #[serde(rename = "clientURLs", default)]
    client_urls: Vec<String>,
}

/// Requests the list from the member with this peer URL.
pub async fn fetch_members(client: &HttpClient, peer_url: &str, timeout: Duration) -> Result<Members, MembersError> {
    let request = Request::get(format!("{peer_url}/members")).body(Full::<Bytes>::default());
    let request = request.map_err(|why| MembersError(why.to_string()))?;
    let response = client.fetch(request, LIST_BYTES_MAX, timeout).await.map_err(|why| MembersError(why.to_string()))?;
    if response.status() != StatusCode::OK {
        return Err(MembersError(format!("the member returned {}", response.status())));
    }
    parse(response.body()).map_err(|why| MembersError(format!("invalid member list: {why}")))
}

fn parse(text: &[u8]) -> serde_json::Result<Members> {
    let members: Vec<Member> = serde_json::from_slice(text)?;
    let all = |urls: fn(&Member) -> &Vec<String>| {
        let mut urls: Vec<String> = members.iter().flat_map(urls).cloned().collect();
        urls.sort();
        urls.dedup();
        urls
    };
    Ok(Members { peer_urls: all(|member| &member.peer_urls), client_urls: all(|member| &member.client_urls) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_that_have_not_started_have_no_client_urls() {
        let text = br#"[{"id":7,"peerURLs":["http://b:1"],"name":"b","clientURLs":["http://b:2","http://a:2"]},
                        {"id":8,"peerURLs":["http://a:1"],"name":"","isLearner":true}]"#;
        let members = parse(text).unwrap();
        assert_eq!(members.peer_urls, ["http://a:1", "http://b:1"]);
        assert_eq!(members.client_urls, ["http://a:2", "http://b:2"]);
        assert!(parse(b"{}").is_err());
    }
}
