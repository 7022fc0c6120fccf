//! Questions to the other members before the first start: whether this member has already been part of the cluster, or
//! which cluster it joins.

use crate::startup::StartError;
use ::peer::{Dialing, PeerClient, RequestError};
use datadir::boot::{BootError, BootOptions, ExistingCluster, JoinedCluster};
use discovery::{StubResolver, resolve_urls};
use std::collections::BTreeSet;
use std::time::Duration;
use telemetry::logging;

/// Time limit per member for the question whether the cluster runs already.
const NEW_CLUSTER_TIMEOUT: Duration = Duration::from_secs(1);
/// Time limit per member for the questions of a joining member.
const JOINING_TIMEOUT: Duration = Duration::from_secs(10);

/// Completes the options with what the other members answer, and checks them against it.
pub async fn consult_members(
    mut options: BootOptions,
    joins: bool,
    dialing: Dialing,
    resolver: &StubResolver,
) -> Result<BootOptions, StartError> {
    let peer_client = PeerClient::new(dialing);
    if joins {
        options.check_joining()?;
        let existing = existing_cluster(&options, &peer_client, resolver).await?;
        options.join = Some(existing);
        return Ok(options);
    }
    let new_cluster = options.new_cluster()?;
    for url in options.remote_peer_urls() {
        match peer_client.members(&url, NEW_CLUSTER_TIMEOUT).await {
            Ok(answer) => {
                let members: Vec<_> = answer.members.iter().map(state::members::Member::from_proto).collect();
                new_cluster.check_not_bootstrapped(answer.cluster, &members)?;
            }
            // Most often it has not started yet.
            Err(failure) => logging::debug(
                "no member list from a peer",
                &[("url", url.into()), ("error", failure.to_string().into())],
            ),
        }
    }
    Ok(options)
}

async fn existing_cluster(
    options: &BootOptions,
    peer_client: &PeerClient,
    resolver: &StubResolver,
) -> Result<ExistingCluster, StartError> {
    let urls = options.remote_peer_urls();
    let (mut existing, joined) = find_cluster(options, peer_client, resolver, &urls).await?;
    for member in existing.members.iter().filter(|member| member.id != joined.member_id) {
        for url in &member.peer_urls {
            match peer_client.version(url, JOINING_TIMEOUT).await {
                Ok(versions) => {
                    let text = versions.cluster.map_or_else(|| "not_decided".to_owned(), |version| version.to_string());
                    existing.cluster_versions.push((member.id, text));
                    break;
                }
                Err(failure) => log_failure("failed to get version", url, &failure),
            }
        }
    }
    for url in &urls {
        match peer_client.downgrade_enabled(url, JOINING_TIMEOUT).await {
            Ok(enabled) => {
                existing.downgrade_enabled = enabled;
                break;
            }
            Err(failure) => log_failure("failed to get downgrade enabled status", url, &failure),
        }
    }
    Ok(existing)
}

/// The cluster as reported by the first member that knows this one. Members answer by what they have applied, and right
/// after an addition some may not have applied it. So a member that does not know this one is no refusal while there
/// are others to ask; etcd believes the first answer. If no member knows this one, the first refusal is returned.
async fn find_cluster(
    options: &BootOptions,
    peer_client: &PeerClient,
    resolver: &StubResolver,
    urls: &[String],
) -> Result<(ExistingCluster, JoinedCluster), StartError> {
    let mut refusal = None;
    for url in urls {
        let found = match peer_client.members(url, JOINING_TIMEOUT).await {
            Ok(found) => found,
            Err(failure) => {
                log_failure("failed to get cluster response", url, &failure);
                continue;
            }
        };
        let mut existing = ExistingCluster {
            cluster_id: found.cluster,
            members: found.members.iter().map(state::members::Member::from_proto).collect(),
            ..ExistingCluster::default()
        };
        resolve(options, &mut existing, resolver).await;
        match existing.match_members(&options.initial_cluster, &options.node.name) {
            Ok(joined) => return Ok((existing, joined)),
            Err(reason) => {
                refusal.get_or_insert(reason);
            }
        }
    }
    Err(refusal.unwrap_or(BootError::NoClusterInfo).into())
}

/// A warning only, since another URL may answer.
fn log_failure(message: &str, url: &str, failure: &RequestError) {
    logging::warn(message, &[("address", url.into()), ("error", failure.to_string().into())]);
}

/// Resolves the host names in URLs that differ, so that they are compared by address.
async fn resolve(options: &BootOptions, existing: &mut ExistingCluster, resolver: &StubResolver) {
    let local: BTreeSet<String> =
        options.initial_cluster.iter().flat_map(|member| member.peer_urls.iter().cloned()).collect();
    let remote: BTreeSet<String> =
        existing.members.iter().flat_map(|member| member.peer_urls.iter().cloned()).collect();
    let different = local.symmetric_difference(&remote).map(String::as_str);
    let resolved = resolve_urls(resolver, different).await;
    existing.resolved = resolved.urls;
    existing.resolve_error = resolved.error.map(|error| error.to_string());
}

#[cfg(test)]
mod tests {
    use super::*;
    use datadir::boot::InitialMember;
    use discovery::ResolvConf;
    use disk::MemDisk;
    use node::Config;
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;
    use std::sync::Arc;

    /// Serves the peer API of a member with this member list until the test process ends.
    fn member(knows: &[(u64, String)], listener: TcpListener) {
        let members: Vec<String> =
            knows.iter().map(|(id, url)| format!(r#"{{"id":{id},"peerURLs":["{url}"],"name":"m{id}"}}"#)).collect();
        let members = format!("[{}]", members.join(","));
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let mut stream = stream.expect("a connection");
                let lines = BufReader::new(stream.try_clone().expect("a second handle")).lines();
                let head: Vec<String> = lines.map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
                let body = match head.first().and_then(|line| line.split(' ').nth(1)) {
                    Some("/members") => members.as_str(),
                    Some("/version") => r#"{"etcdserver":"3.7.0","etcdcluster":"3.7.0"}"#,
                    _ => "false",
                };
                let head = "HTTP/1.1 200 OK\r\nConnection: close\r\nX-Etcd-Cluster-ID: 1f";
                write!(stream, "{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).expect("answered");
            }
        });
    }

    fn url(port: u16) -> String {
        format!("http://127.0.0.1:{port}")
    }

    /// Joins a third member to two that know the first `known` members each; returns the members of the cluster found.
    async fn joined_with(known: [usize; 2]) -> Result<Vec<u64>, String> {
        let mut listeners: Vec<TcpListener> =
            (0..2).map(|_| TcpListener::bind("127.0.0.1:0").expect("a port")).collect();
        let port = |listener: &TcpListener| listener.local_addr().expect("an address").port();
        listeners.sort_by_key(port);
        let mut urls: Vec<String> = listeners.iter().map(|listener| url(port(listener))).collect();
        urls.push(url(1));
        for (listener, known) in listeners.into_iter().zip(known) {
            let known_members: Vec<(u64, String)> = (1..).zip(urls.iter().cloned()).take(known).collect();
            member(&known_members, listener);
        }
        let node = Config { name: "m3".into(), ..Config::default() };
        let mut options = BootOptions::new(Arc::new(MemDisk::new(1)), "/data", node, vec![urls[2].clone()]);
        let named =
            |(id, url): (usize, &String)| InitialMember { name: format!("m{id}"), peer_urls: vec![url.clone()] };
        options.initial_cluster = (1..).zip(&urls).map(named).collect();
        let resolver = StubResolver::new(ResolvConf::parse("", "here"), "", 53).expect("a resolver");
        let consulted = consult_members(options, true, Dialing::new(Duration::from_secs(1)), &resolver).await;
        let existing = consulted.map_err(|refusal| refusal.to_string())?.join.expect("a cluster");
        Ok(existing.members.iter().map(|member| member.id).collect())
    }

    #[tokio::test]
    async fn a_lagging_member_does_not_prevent_joining() {
        assert_eq!(joined_with([2, 3]).await, Ok(vec![1, 2, 3]));
        assert_eq!(joined_with([3, 2]).await, Ok(vec![1, 2, 3]));
        let refusal = joined_with([2, 2]).await.expect_err("no member knows it");
        assert!(refusal.ends_with("member count is unequal"), "{refusal}");
    }
}
