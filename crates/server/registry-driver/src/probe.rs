//! The calls of health checks. Every connection is made by [`Prober::connect`], to an address that it has just
//! classified, so neither a name nor a redirect leads outside of the permitted networks.

use crate::ServicesError;
use bytes::Bytes;
use config::ChecksConfig;
use http::{Request, header};
use http_body_util::{BodyExt, Empty};
use httpserver::framing::{PREFIX_BYTES, length_prefixed};
use hyper_util::rt::TokioIo;
use netio::Duplex;
use percent_encoding::percent_decode;
use prost::Message;
use proto::health::health_check_response::ServingStatus;
use proto::health::{HealthCheckRequest, HealthCheckResponse};
use registry::checker::Outcome;
use registry::{Check, Endpoint, Host, Networks, OUTPUT_BYTES_MAX, Probe, Protocol};
use resolver::SystemResolver;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::timeout;

const REDIRECTS_MAX: usize = 5;
const USER_AGENT: &str = "Quorate health check";
const HEAD_BYTES_MAX: usize = 32 << 10;
const HEADERS_MAX: usize = 512;
/// The body of a failure only explains it.
const BODY_WAIT: Duration = Duration::from_millis(100);

/// Its text is the output of the check.
#[derive(Debug, thiserror::Error)]
enum CheckFailure {
    #[error("no response within {}", gotext::format_duration(i128::from(*.0) * 1_000_000))]
    Timeout(u64),
    /// Why each address failed, if one has refused the connection.
    #[error("{}", .0.join("; "))]
    NoConnection(Vec<String>),
    /// Why the name was not found, or why each address failed otherwise.
    #[error("{}", .0.join("; "))]
    Unreached(Vec<String>),
    /// Why none of the addresses may be called.
    #[error("{}", .0.join("; "))]
    Forbidden(Vec<String>),
    #[error("{0}")]
    BadRedirect(String),
    #[error("more than {REDIRECTS_MAX} redirects")]
    TooManyRedirects,
    /// Mostly the port speaks another protocol, which the library's error does not say.
    #[error("no valid response of {protocol}: {cause}")]
    NoResponse { protocol: &'static str, cause: String },
    /// The instance has answered that it is not well.
    #[error("{0}")]
    Unhealthy(String),
    /// Another error in a response. A filter or a proxy may give it to only one member.
    #[error("{0}")]
    Refused(String),
    #[error("HTTP {0}, which is not a response of gRPC")]
    NotGrpc(http::StatusCode),
    /// An error of TLS or HTTP.
    #[error("{0}")]
    Transport(String),
}

/// The output of a check that passes.
type Output = Result<String, CheckFailure>;

pub struct Prober {
    networks: Networks,
    resolver: SystemResolver,
    /// Each with verification and without. Neither shows a certificate of the member.
    https: [tls::Connector; 2],
    grpcs: [tls::Connector; 2],
}

impl Prober {
    pub fn new(config: &ChecksConfig) -> Result<Prober, ServicesError> {
        let connectors = |protocol: &[u8]| {
            let connector = |skip_verify| {
                let settings =
                    tls::Settings { trusted_ca: config.trusted_ca.clone(), skip_verify, ..Default::default() };
                tls::Connector::new(&settings, &[protocol])
            };
            Ok::<_, tls::SetupError>([connector(false)?, connector(true)?])
        };
        Ok(Prober {
            networks: config.networks.clone(),
            resolver: SystemResolver::new()?,
            https: connectors(b"http/1.1")?,
            grpcs: connectors(b"h2")?,
        })
    }

    pub async fn run(&self, check: &Check) -> Outcome {
        let Probe::Call(endpoint) = &check.probe else { unreachable!("invariant: a TTL check makes no call") };
        let call = async {
            match endpoint.protocol {
                Protocol::Tcp => self.connect(endpoint, check).await.map(|_| "connected".to_owned()),
                Protocol::Http => self.http(endpoint.clone(), check).await,
                Protocol::Grpc => grpc(self.connect(endpoint, check).await?, endpoint).await,
            }
        };
        let output = timeout(Duration::from_millis(check.timeout_ms), call).await;
        let output = output.unwrap_or(Err(CheckFailure::Timeout(check.timeout_ms)));
        let is_passing = output.is_ok();
        let is_own_report = matches!(output, Err(CheckFailure::Unhealthy(_)));
        let is_forbidden = matches!(output, Err(CheckFailure::Forbidden(_)));
        let is_silent = matches!(output, Err(CheckFailure::Timeout(_) | CheckFailure::Unreached(_)));
        let text = output.unwrap_or_else(|failure| failure.to_string());
        let output = text[..text.floor_char_boundary(OUTPUT_BYTES_MAX)].to_owned();
        Outcome { is_passing, output, is_own_report, is_forbidden, is_silent }
    }

    async fn connect(&self, endpoint: &Endpoint, check: &Check) -> Result<Box<dyn Duplex>, CheckFailure> {
        let addresses = match &endpoint.host {
            Host::Address(address) => vec![*address],
            Host::Name(name) => {
                let found = self.resolver.current().addresses(name).await;
                found.map_err(|error| CheckFailure::Unreached(vec![transport(error).to_string()]))?
            }
        };
        let mut errors = Vec::new();
        let mut permitted = Vec::new();
        for address in addresses.into_iter().map(|address| address.to_canonical()) {
            match self.networks.permit_check(address) {
                Ok(()) => permitted.push(SocketAddr::new(address, endpoint.port)),
                Err(refusal) => errors.push(refusal),
            }
        }
        if permitted.is_empty() {
            return Err(CheckFailure::Forbidden(errors));
        }
        let stream = netio::connect_first(permitted, None).await.map_err(|failures| {
            errors.extend(failures.iter().map(|(at, error)| format!("{at}: {}", gotext::io_error_text(error))));
            let is_refused = failures.iter().any(|(_, error)| error.kind() == std::io::ErrorKind::ConnectionRefused);
            if is_refused { CheckFailure::NoConnection(errors) } else { CheckFailure::Unreached(errors) }
        })?;
        if !endpoint.is_tls {
            return Ok(Box::new(stream));
        }
        let connectors = if endpoint.protocol == Protocol::Grpc { &self.grpcs } else { &self.https };
        let host = endpoint.host.with_port(endpoint.port);
        let secured = connectors[usize::from(check.skips_verification)].connect(&host, stream).await;
        Ok(Box::new(secured.map_err(transport)?))
    }

    async fn http(&self, mut endpoint: Endpoint, check: &Check) -> Output {
        for _ in 0..=REDIRECTS_MAX {
            match get(self.connect(&endpoint, check).await?, &endpoint).await? {
                HttpReply::Passed(output) => return Ok(output),
                HttpReply::Redirect(location) => {
                    endpoint = endpoint.redirected(&location).map_err(CheckFailure::BadRedirect)?
                }
            }
        }
        Err(CheckFailure::TooManyRedirects)
    }
}

enum HttpReply {
    Passed(String),
    Redirect(String),
}

/// Runs an exchange together with the future that drives its connection, and closes that afterwards.
async fn with_connection<T>(connection: impl Future, exchange: impl Future<Output = T>) -> T {
    let driving = async {
        // The exchange gets the same error.
        connection.await;
        std::future::pending().await
    };
    tokio::select! {
        outcome = exchange => outcome,
        never = driving => never,
    }
}

async fn get(stream: Box<dyn Duplex>, endpoint: &Endpoint) -> Result<HttpReply, CheckFailure> {
    let usual_port = if endpoint.is_tls { ":443" } else { ":80" };
    let authority = endpoint.host.with_port(endpoint.port);
    // The library takes no quotation marks in a query.
    let request = Request::get(endpoint.path.replace('"', "%22"))
        .header(header::HOST, authority.strip_suffix(usual_port).unwrap_or(&authority))
        .header(header::USER_AGENT, USER_AGENT)
        .header(header::ACCEPT, "*/*")
        .header(header::CONNECTION, "close");
    let request = request.body(Empty::<Bytes>::new()).map_err(transport)?;
    let handshake = hyper::client::conn::http1::Builder::new()
        .max_buf_size(HEAD_BYTES_MAX)
        .max_headers(HEADERS_MAX)
        .allow_obsolete_multiline_headers_in_responses(true)
        .allow_spaces_after_header_name_in_responses(true)
        .handshake(TokioIo::new(stream));
    let (mut sender, connection) = handshake.await.map_err(transport)?;
    with_connection(connection, async {
        let (head, mut body) = sender.send_request(request).await.map_err(no_response("HTTP/1"))?.into_parts();
        let output = format!("HTTP {}", head.status);
        if let Some(location) = head.headers.get(header::LOCATION).filter(|_| head.status.is_redirection()) {
            return Ok(HttpReply::Redirect(String::from_utf8_lossy(location.as_bytes()).into_owned()));
        }
        // An instance that sheds load is alive, and removing it would put even more load on the others.
        if head.status.is_success() || head.status == http::StatusCode::TOO_MANY_REQUESTS {
            return Ok(HttpReply::Passed(output));
        }
        let is_own_report = matches!(head.status.as_u16(), 500 | 503);
        let failure = if is_own_report { CheckFailure::Unhealthy } else { CheckFailure::Refused };
        let Ok(Some(Ok(frame))) = timeout(BODY_WAIT, body.frame()).await else { return Err(failure(output)) };
        Err(failure(format!("{output}: {}", String::from_utf8_lossy(&frame.into_data().unwrap_or_default()).trim())))
    })
    .await
}

async fn grpc(stream: Box<dyn Duplex>, endpoint: &Endpoint) -> Output {
    let scheme = if endpoint.is_tls { "https" } else { "http" };
    let url = format!("{scheme}://{}/grpc.health.v1.Health/Check", endpoint.host.with_port(endpoint.port));
    let head = Request::post(url).header(header::CONTENT_TYPE, "application/grpc").header(header::TE, "trailers");
    let head = head.header(header::USER_AGENT, USER_AGENT).body(()).map_err(transport)?;
    let message = HealthCheckRequest { service: endpoint.path[1..].to_owned() }.encode_to_vec();
    let handshake =
        h2::client::Builder::new().enable_push(false).max_header_list_size(HEAD_BYTES_MAX as u32).handshake(stream);
    let (sender, connection) = handshake.await.map_err(transport)?;
    with_connection(connection, async {
        let exchange = async {
            let (response, mut request) = sender.ready().await?.send_request(head, false)?;
            request.send_data(length_prefixed(&message), true)?;
            response.await
        };
        let (head, mut body) = exchange.await.map_err(no_response("gRPC"))?.into_parts();
        // The window is never opened again, which bounds the body.
        let mut frame = Vec::new();
        while let Some(piece) = body.data().await {
            frame.extend(piece.map_err(transport)?);
        }
        let trailers = body.trailers().await.map_err(transport)?.unwrap_or(head.headers);
        let field =
            |name| trailers.get(name).map(|value| percent_decode(value.as_bytes()).decode_utf8_lossy().into_owned());
        match field("grpc-status") {
            None => return Err(CheckFailure::NotGrpc(head.status)),
            Some(code) if code != "0" => {
                let message = field("grpc-message").unwrap_or_default();
                return Err(CheckFailure::Refused(format!("gRPC status {code}: {message}")));
            }
            Some(_) => {}
        }
        let status =
            HealthCheckResponse::decode(frame.get(PREFIX_BYTES..).unwrap_or_default()).map_err(transport)?.status();
        let output = status.as_str_name().to_owned();
        if status == ServingStatus::Serving { Ok(output) } else { Err(CheckFailure::Unhealthy(output)) }
    })
    .await
}

fn no_response<E: ToString>(protocol: &'static str) -> impl Fn(E) -> CheckFailure {
    move |error| CheckFailure::NoResponse { protocol, cause: error.to_string() }
}

fn transport(error: impl ToString) -> CheckFailure {
    CheckFailure::Transport(error.to_string())
}
