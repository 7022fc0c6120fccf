//! Forged JSON web tokens, created with the program `openssl`.

use super::Target;
use super::server::{AuthServer, FAST_PASSWORDS, SECRET, put, range, refused};
use crate::BoxError;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use client::methods;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{SystemTime, UNIX_EPOCH};

const INVALID: &[&str] = &["invalid auth token"];

/// A key pair in files.
struct Keys {
    private: PathBuf,
    public: PathBuf,
}

fn openssl(args: &[&str], input: &[u8]) -> Result<Vec<u8>, BoxError> {
    let mut child = Command::new("openssl")
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| format!("openssl is needed: {error}"))?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(input)?;
    }
    let output = child.wait_with_output()?;
    if !output.status.success() {
        return Err(format!("openssl {args:?}: {}", String::from_utf8_lossy(&output.stderr)).into());
    }
    Ok(output.stdout)
}

impl Keys {
    fn new(folder: &Path, name: &str) -> Result<Keys, BoxError> {
        let keys = Keys { private: folder.join(format!("{name}.key")), public: folder.join(format!("{name}.pub")) };
        std::fs::write(&keys.private, openssl(&["genrsa", "2048"], b"")?)?;
        std::fs::write(&keys.public, openssl(&["rsa", "-pubout"], &std::fs::read(&keys.private)?)?)?;
        Ok(keys)
    }

    /// Creates a token with an RSA or ECDSA signature. `digest` is openssl's name of the hash function, `algorithm` the
    /// value of the token's `alg` field.
    fn sign(&self, algorithm: &str, digest: &str, claims: &str) -> Result<String, BoxError> {
        let unsigned = unsigned(algorithm, claims);
        let key = self.private.display().to_string();
        let signature = openssl(&["dgst", digest, "-sign", &key], unsigned.as_bytes())?;
        Ok(format!("{unsigned}.{}", URL_SAFE_NO_PAD.encode(signature)))
    }
}

fn unsigned(algorithm: &str, claims: &str) -> String {
    let header = format!("{{\"alg\":\"{algorithm}\",\"typ\":\"JWT\"}}");
    format!("{}.{}", URL_SAFE_NO_PAD.encode(header), URL_SAFE_NO_PAD.encode(claims))
}

/// Starts a server that accepts tokens signed with the returned keys. Also returns its current revision of users and
/// roles.
async fn start(target: Target<'_>) -> Result<(AuthServer, Keys, u64), BoxError> {
    // Not in the server's directory, which does not exist yet.
    let folder = std::env::temp_dir().join(format!("quorate-jwt-{}-{}", target.port, std::process::id()));
    std::fs::create_dir_all(&folder)?;
    let keys = Keys::new(&folder, "own")?;
    let spec =
        format!("jwt,pub-key={},priv-key={},sign-method=RS256,ttl=10m", keys.public.display(), keys.private.display());
    let flags: Vec<&str> = FAST_PASSWORDS.iter().copied().chain(["--auth-token", &spec]).collect();
    let started = AuthServer::start(target, &flags).await;
    let moved = started.as_ref().map(|server| server.folder().join("keys"));
    let keys = match &moved {
        Ok(target_dir) => {
            std::fs::rename(&folder, target_dir)?;
            Keys { private: target_dir.join("own.key"), public: target_dir.join("own.pub") }
        }
        Err(_) => {
            std::fs::remove_dir_all(&folder)?;
            keys
        }
    };
    let server = started?;
    let revision = revision_in(&server.token("root").await?)?;
    Ok((server, keys, revision))
}

/// The revision in an issued token.
fn revision_in(token: &str) -> Result<u64, BoxError> {
    let claims = token.split('.').nth(1).ok_or("the token has no claims")?;
    let claims = String::from_utf8(URL_SAFE_NO_PAD.decode(claims)?)?;
    let (_, rest) = claims.split_once("\"revision\":").ok_or_else(|| format!("no revision in {claims}"))?;
    Ok(rest.chars().take_while(char::is_ascii_digit).collect::<String>().parse()?)
}

fn in_an_hour() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_secs()) + 3600
}

fn claims(revision: u64) -> String {
    format!("{{\"username\":\"root\",\"revision\":{revision},\"exp\":{}}}", in_an_hour())
}

async fn expect_refused(server: &AuthServer, what: &str, token: &str, texts: &[&str]) -> Result<(), BoxError> {
    let bearer = server.bearer(token);
    refused(&format!("{what}: a read"), bearer.call(&methods::RANGE, range(SECRET, "")).await, texts)?;
    refused(&format!("{what}: a put"), put(&bearer, SECRET, "x").await, texts)
}

pub async fn forged_jwt(target: Target<'_>) -> Result<(), BoxError> {
    let (mut server, keys, revision) = start(target).await?;
    let claims = claims(revision);
    // A valid token is accepted, so the tokens below are refused only for the defect that each has.
    let good = server.bearer(&keys.sign("RS256", "-sha256", &claims)?);
    good.call(&methods::RANGE, range(SECRET, "")).await?;
    for algorithm in ["none", "None", "NONE", "", "RS256"] {
        let unsigned = unsigned(algorithm, &claims);
        expect_refused(&server, "without a signature", &format!("{unsigned}."), INVALID).await?;
        expect_refused(&server, "with only two parts", &unsigned, INVALID).await?;
    }
    let other = Keys::new(server.folder(), "other")?;
    expect_refused(&server, "another key", &other.sign("RS256", "-sha256", &claims)?, INVALID).await?;
    for (algorithm, digest) in [("RS384", "-sha384"), ("RS512", "-sha512"), ("RS512", "-sha256"), ("rs256", "-sha256")]
    {
        expect_refused(&server, algorithm, &keys.sign(algorithm, digest, &claims)?, INVALID).await?;
    }
    // The public key is public: the server must not use it as the key of an HMAC.
    let public = std::fs::read(&keys.public)?;
    let hexadecimal: String = public.iter().map(|byte| format!("{byte:02x}")).collect();
    let unsigned = unsigned("HS256", &claims);
    let option = format!("hexkey:{hexadecimal}");
    let mac = openssl(&["dgst", "-sha256", "-mac", "HMAC", "-macopt", &option, "-binary"], unsigned.as_bytes())?;
    expect_refused(&server, "HS256", &format!("{unsigned}.{}", URL_SAFE_NO_PAD.encode(mac)), INVALID).await?;
    // Changed claims with the signature of an issued token.
    let issued = server.token("carol").await?;
    let signature = issued.rsplit('.').next().unwrap_or_default();
    let spliced = format!("{}.{signature}", self::unsigned("RS256", &claims));
    expect_refused(&server, "the signature of another token", &spliced, INVALID).await?;
    server.check_unchanged().await
}

pub async fn incomplete_jwt(target: Target<'_>) -> Result<(), BoxError> {
    let (mut server, keys, revision) = start(target).await?;
    let exp = in_an_hour();
    let cases = [
        ("nobody", format!("{{\"revision\":{revision},\"exp\":{exp}}}")),
        ("no revision", format!("{{\"username\":\"root\",\"exp\":{exp}}}")),
        ("a number as the name", format!("{{\"username\":1,\"revision\":{revision},\"exp\":{exp}}}")),
        ("a list as the name", format!("{{\"username\":[\"root\"],\"revision\":{revision},\"exp\":{exp}}}")),
        ("text as the revision", format!("{{\"username\":\"root\",\"revision\":\"{revision}\",\"exp\":{exp}}}")),
        ("yesterday", format!("{{\"username\":\"root\",\"revision\":{revision},\"exp\":{}}}", exp - 90_000)),
        ("tomorrow", format!("{{\"username\":\"root\",\"revision\":{revision},\"exp\":{exp},\"nbf\":{exp}}}")),
        ("no object", "[]".to_owned()),
        ("no JSON", "root".to_owned()),
        ("nothing", String::new()),
    ];
    for (what, claims) in cases {
        expect_refused(&server, what, &keys.sign("RS256", "-sha256", &claims)?, INVALID).await?;
    }
    let old = keys.sign("RS256", "-sha256", &claims(revision - 1))?;
    expect_refused(&server, "an old revision", &old, &["revision of auth store is old", "invalid auth token"]).await?;
    let unknown = format!("{{\"username\":\"eve\",\"revision\":{revision},\"exp\":{exp}}}");
    expect_refused(&server, "an unknown user", &keys.sign("RS256", "-sha256", &unknown)?, &["permission denied"])
        .await?;
    server.check_unchanged().await
}
