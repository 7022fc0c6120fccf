//! Finds out what the members trust and present, by a TLS handshake for each port and CA.

use std::time::Duration;

use cli::exit::Exit;
use futures_util::future::join_all;
use gotext::Url;
use tls::{Certificate, Connector, Purpose, RefusedCertificate, Roots};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::certificates::{Pair, Subject, Validity, new_key};
use super::directory::Directory;
use super::files::Files;
use super::member_config::Member;
use super::rounds::{Generation, Handshakes, Observation, Port, Presented, Survey};

const TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: u64 = 1 << 20;

/// A client with a certificate of one CA.
struct Probe {
    port: Port,
    generation: Generation,
    roots: Roots,
    connector: Connector,
}

pub fn survey(directory: &Directory) -> Result<Survey, Exit> {
    // These keys open the peer port, so they stay beside those of the CAs.
    let scratch = tempfile::tempdir_in(directory.operator())?;
    let probes = probes(directory, &Files::new(scratch.path()))?;
    let ports: Vec<_> = directory.members.iter().flat_map(|member| Port::BOTH.map(|port| (member, port))).collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let outcomes = runtime.block_on(join_all(ports.iter().map(async |(member, port)| {
        let url = &member.urls(*port)[0];
        let outcome = tokio::time::timeout(TIMEOUT, observe(directory, member, *port, &probes)).await;
        outcome.unwrap_or_else(|_| Err(format!("no answer from {} within {TIMEOUT:?}", url.authority)))
    })));
    runtime.shutdown_background();
    let mut survey = Survey::default();
    for ((member, port), outcome) in ports.into_iter().zip(outcomes) {
        survey.listed.extend(outcome.iter().flat_map(|(_, listed)| listed.clone()));
        let outcome = outcome.map(|(handshakes, _)| handshakes);
        survey.observations.push(Observation { member: member.name.clone(), port, outcome });
    }
    survey.listed.sort();
    survey.listed.dedup();
    Ok(survey)
}

fn probes(directory: &Directory, scratch: &Files) -> Result<Vec<Probe>, Exit> {
    let mut probes = Vec::new();
    for generation in directory.stage().involved() {
        for port in Port::BOTH {
            let pair = match directory.has_key(port, generation) {
                true => issue(directory, port, generation, scratch)?,
                false => directory.witness(port, generation),
            };
            // Without a witness, a client has no certificate.
            let settings = match pair.cert.exists() {
                true => tls::Settings { cert: pair.cert, key: pair.key, ..tls::Settings::default() },
                false => tls::Settings::default(),
            };
            let roots = Roots::new(tls::read_certificates(&directory.ca_pair(port, generation).cert)?);
            probes.push(Probe { port, generation, roots, connector: connector(settings)? });
        }
    }
    Ok(probes)
}

fn issue(directory: &Directory, port: Port, generation: Generation, scratch: &Files) -> Result<Pair, Exit> {
    let pair = Pair::new(&scratch.root, &format!("{}-{generation}", port.name()));
    let urls = directory.members.iter().flat_map(|member| member.urls(port));
    let subject = Subject::Probe { hosts: urls.map(|url| url.host().to_owned()).collect() };
    let validity = Validity { days: 1, ..directory.validity() };
    directory.ca(port, generation)?.issue(scratch, &pair, &subject, &new_key()?, validity)?;
    Ok(pair)
}

fn connector(settings: tls::Settings) -> Result<Connector, tls::SetupError> {
    // `observe` verifies the member's certificate, and the request has no secret.
    Connector::new(&tls::Settings { skip_verify: true, ..settings }, &[b"http/1.1"])
}

/// Also returns the names of the members that a peer port lists.
async fn observe(
    directory: &Directory,
    member: &Member,
    port: Port,
    probes: &[Probe],
) -> Result<(Handshakes, Vec<String>), String> {
    let (url, stage, now) = (&member.urls(port)[0], directory.stage(), directory.validity().now);
    // The directory's own certificate is the right one for this stage, also if another issuer has made it.
    let wanted = tls::read_certificates(&Pair::new(&member.path, port.stem()).cert).unwrap_or_default();
    let is_wanted =
        |certificate: &Certificate| wanted.first().is_some_and(|wanted| wanted.serial() == certificate.serial());
    let path = match port {
        Port::Client => "/version",
        Port::Peer => "/members",
    };
    let probes = || probes.iter().filter(|probe| probe.port == port);
    let mut handshakes = Handshakes { presents: Presented::Invalid, trusts: Vec::new(), takes_anybody: false };
    let mut listed = Vec::new();
    let is_valid = |certificate: &Certificate| {
        (certificate.not_before().0..=certificate.not_after().0).contains(&now.0)
            && tls::check_host(certificate, url.host()).is_ok()
    };
    for probe in probes() {
        let (certificate, response) = get(url, path, &probe.connector).await?;
        if let Some(certificate) = certificate.filter(is_valid) {
            let has_issued =
                |probe: &&Probe| tls::verify(&certificate, &[], &probe.roots, Purpose::Client, now).is_ok();
            let issuer = is_wanted(&certificate)
                .then(|| stage.issuer())
                .or(probes().find(has_issued).map(|probe| probe.generation));
            handshakes.presents = issuer.map_or(Presented::OfUnknownCa, Presented::Of);
        }
        // A witness may have expired, so it can only show that a CA is still trusted.
        let is_assumed = !directory.has_key(port, probe.generation) && stage.trusted().contains(&probe.generation);
        if response.is_some() || is_assumed {
            handshakes.trusts.push(probe.generation);
        }
        if let Some(response) = response {
            listed = member_names(&response);
        }
    }
    // A member logs each refusal, so this is tried only if it decides something.
    if handshakes.trusts.iter().any(|ca| !stage.trusted().contains(ca)) {
        let anonymous = connector(tls::Settings::default()).map_err(|error| error.to_string())?;
        handshakes.takes_anybody = matches!(get(url, path, &anonymous).await, Ok((_, Some(_))));
    }
    Ok((handshakes, listed))
}

/// Returns the member's certificate, and its response unless it refuses ours. With TLS 1.3, a client learns of a refusal
/// only when it reads. With TLS 1.2, the handshake fails and yields no certificate.
async fn get(url: &Url, path: &str, connector: &Connector) -> Result<(Option<Certificate>, Option<String>), String> {
    let is_refusal = |error: &std::io::Error| RefusedCertificate::of(error) == Some(RefusedCertificate::Own);
    let socket = netio::connect_tcp(&url.authority, None).await.map_err(|error| error.to_string())?;
    let mut stream = match connector.connect(&url.authority, socket).await {
        Err(error) if is_refusal(&error) => return Ok((None, None)),
        connected => connected.map_err(|error| error.to_string())?,
    };
    let presented = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let certificate = presented.map(Certificate::parse).transpose().map_err(|error| error.to_string())?;
    let sent = stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: {}\r\n\r\n", url.authority).as_bytes()).await;
    let mut response = Vec::new();
    let received = stream.take(RESPONSE_BYTES_MAX).read_to_end(&mut response).await;
    match received.and(sent) {
        _ if response.starts_with(b"HTTP/") => Ok((certificate, Some(String::from_utf8_lossy(&response).into_owned()))),
        Err(error) if is_refusal(&error) => Ok((certificate, None)),
        Err(error) => Err(tls::error_text(&error)),
        Ok(()) => Err("it has closed the connection without a response".to_owned()),
    }
}

fn member_names(response: &str) -> Vec<String> {
    let body = response.split_once("\r\n\r\n").map_or("", |(_, body)| body);
    // A client port sends no list, and neither does a member that waits to join.
    let members: Vec<serde_json::Value> = serde_json::from_str(body).unwrap_or_default();
    members
        .iter()
        .filter_map(|member| member["name"].as_str())
        .filter(|name| !name.is_empty())
        .map(str::to_owned)
        .collect()
}
