//! Certificates from `openssl` and HTTPS requests with `curl`. Using programs keeps a TLS library out of this crate,
//! which the tests of the pure crates depend on.

use std::path::Path;

use super::lossy;
use super::requests::{NO_RESPONSE, Request, Response};
use crate::http::parse_header;
use crate::process::command;
use crate::transcripts::{isolated_command, text};

/// Creates `NAME.crt` and `NAME.key` for `ca`, `server`, each `client-CN`, and `stranger`, which `otherca` signs.
pub fn create_certificates(dir: &Path, clients: &[String]) -> Result<(), String> {
    std::fs::create_dir(dir).map_err(text)?;
    let extensions = "subjectAltName=IP:127.0.0.1,DNS:localhost\nextendedKeyUsage=serverAuth,clientAuth\n";
    std::fs::write(dir.join("leaf.ext"), extensions).map_err(text)?;
    let openssl = |arguments: String| {
        let output = command("openssl").args(arguments.split(' ')).current_dir(dir).output();
        let output = output.map_err(|error| format!("cannot start openssl: {error}"))?;
        if output.status.success() { Ok(()) } else { Err(format!("openssl {arguments}: {}", lossy(&output.stderr))) }
    };
    for ca in ["ca", "otherca"] {
        openssl(format!("req -x509 -newkey rsa:2048 -nodes -days 30 -subj /CN={ca} -keyout {ca}.key -out {ca}.crt"))?;
    }
    let leaf = |name: &str, common_name: &str, ca: &str| {
        openssl(format!("req -newkey rsa:2048 -nodes -subj /CN={common_name} -keyout {name}.key -out {name}.csr"))?;
        let issuer = format!("-CA {ca}.crt -CAkey {ca}.key -CAcreateserial");
        openssl(format!("x509 -req -in {name}.csr {issuer} -days 30 -extfile leaf.ext -out {name}.crt"))
    };
    leaf("server", "server", "ca")?;
    leaf("stranger", "root", "otherca")?;
    clients.iter().try_for_each(|client| leaf(&format!("client-{client}"), client, "ca"))
}

/// Sends a request with the certificates in `dir`. The inner error is a result for the transcript.
pub fn fetch(dir: &Path, request: &Request, cert: Option<&str>) -> Result<Result<Response, &'static str>, String> {
    let mut curl = isolated_command("curl".as_ref(), dir);
    curl.args(["--disable", "--silent", "--show-error", "--include", "--globoff", "--path-as-is"]);
    curl.args(["--http1.1", "--no-alpn", "--cacert", "ca.crt", "--request", &request.method]);
    curl.args(["--max-time", &request.timeout.as_secs_f64().to_string()]);
    if let Some(cert) = cert {
        curl.args(["--cert", &format!("{cert}.crt"), "--key", &format!("{cert}.key")]);
    }
    for (name, value) in &request.headers {
        curl.args(["--header", &format!("{name}: {value}")]);
    }
    if let Some(body) = &request.body {
        // The empty header turns off curl's default content type.
        curl.args(["--header", "Content-Type:", "--data-raw", body]);
    }
    let output = curl.arg(format!("https://{}{}", request.address, request.target)).output();
    let output = output.map_err(|error| format!("cannot start curl: {error}"))?;
    if !output.status.success() {
        return Ok(Err(if lossy(&output.stderr).contains("alert") { "tls refused" } else { NO_RESPONSE }));
    }
    Ok(parse_response(&lossy(&output.stdout)).ok_or(NO_RESPONSE))
}

fn parse_response(response: &str) -> Option<Response> {
    let (head, body) = response.split_once("\r\n\r\n")?;
    let status = head.split(' ').nth(1)?.parse().ok()?;
    Some(Response { status, headers: head.lines().skip(1).filter_map(parse_header).collect(), body: body.to_owned() })
}
