//! The sources of credentials that `object_store` lacks: AWS's file of profiles and its container service, and Google's
//! federation with other identity providers. No error text contains a token.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;
use object_store::gcp::GcpCredential;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE};
use reqwest::{Client, RequestBuilder};
use serde_json::{Value, json};
use tokio::sync::Mutex;

use crate::failure::innermost;

/// The services renew credentials at least five minutes before they end, and Google's last at least ten.
const USED_FOR: Duration = Duration::from_mins(2);
const GOOGLE_SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";

pub(crate) fn read_text(path: &Path) -> Result<String, String> {
    let failed = |why: String| format!("cannot read {}: {why}", path.display());
    usertext::decode_text(std::fs::read(path).map_err(|error| failed(gotext::io_error_text(&error)))?)
        .map_err(|why| failed(why.to_string()))
}

/// The keys of a profile in a file like `~/.aws/credentials`.
pub(crate) fn aws_profile(path: &Path, profile: &str) -> Result<AwsCredential, String> {
    let (text, mut section, mut values) = (read_text(path)?, "", BTreeMap::new());
    for line in text.lines().map(str::trim).filter(|line| !line.starts_with(['#', ';'])) {
        if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            section = name.trim().trim_start_matches("profile ");
        } else if let Some((name, value)) = line.split_once('=').filter(|_| section == profile) {
            values.insert(name.trim().to_lowercase(), crate::location::unquoted(value).to_owned());
        }
    }
    let mut take = |name: &str| {
        let value = values.remove(name).filter(|value| is_token(value));
        value.ok_or_else(|| format!("{} has no valid {name} in [{profile}]", path.display()))
    };
    let (key_id, secret_key) = (take("aws_access_key_id")?, take("aws_secret_access_key")?);
    Ok(AwsCredential { key_id, secret_key, token: take("aws_session_token").ok() })
}

/// `object_store` would panic on a value that cannot stand in a header.
fn is_token(text: &str) -> bool {
    !text.is_empty() && !text.contains(char::is_control)
}

/// Where temporary credentials come from.
#[async_trait]
pub(crate) trait Issuer: Send + Sync {
    type Credential: Send + Sync;
    async fn issue(&self, client: &Client) -> Result<Self::Credential, String>;
}

/// Asks an issuer again from time to time.
pub(crate) struct Renewing<I: Issuer> {
    issuer: I,
    client: Client,
    last: Mutex<Option<(Arc<I::Credential>, Instant)>>,
}

impl<I: Issuer> Renewing<I> {
    pub fn new(issuer: I, client: Client) -> Arc<Renewing<I>> {
        Arc::new(Renewing { issuer, client, last: Mutex::default() })
    }
}

impl<I: Issuer> fmt::Debug for Renewing<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Renewing")
    }
}

#[async_trait]
impl<I: Issuer> CredentialProvider for Renewing<I> {
    type Credential = I::Credential;

    async fn get_credential(&self) -> object_store::Result<Arc<I::Credential>> {
        let mut last = self.last.lock().await;
        if let Some((credential, _)) = last.as_ref().filter(|(_, issued)| issued.elapsed() < USED_FOR) {
            return Ok(credential.clone());
        }
        let failed = |why: String| object_store::Error::Generic { store: "credentials", source: why.into() };
        let credential = Arc::new(self.issuer.issue(&self.client).await.map_err(failed)?);
        *last = Some((credential.clone(), Instant::now()));
        Ok(credential)
    }
}

async fn text_of(service: &str, request: RequestBuilder) -> Result<String, String> {
    let failed = |error: reqwest::Error| format!("{service}: {}", innermost(&error.without_url()));
    let response = request.send().await.map_err(failed)?;
    let (status, text) = (response.status(), response.text().await.map_err(failed)?);
    if status.is_success() {
        return Ok(text);
    }
    let reason = field(&text, "error").ok().filter(|code| code.len() < 40).map(|code| format!(": {code}"));
    Err(format!("{service} answers {status}{}", reason.unwrap_or_default()))
}

fn field(document: &str, name: &str) -> Result<String, String> {
    let document: Value = serde_json::from_str(document).unwrap_or_default();
    document[name]
        .as_str()
        .filter(|text| is_token(text))
        .map(str::to_owned)
        .ok_or_else(|| format!("the answer has no {name}"))
}

/// `AWS_CONTAINER_CREDENTIALS_FULL_URI`
pub(crate) struct AwsContainer {
    pub url: String,
    pub token: Option<String>,
    /// Takes precedence over `token`.
    pub token_file: Option<String>,
}

#[async_trait]
impl Issuer for AwsContainer {
    type Credential = AwsCredential;

    async fn issue(&self, client: &Client) -> Result<AwsCredential, String> {
        let mut request = client.get(&self.url);
        let from_file = self.token_file.as_ref().map(|path| read_text(Path::new(path))).transpose()?;
        if let Some(token) = from_file.as_ref().or(self.token.as_ref()) {
            request = request.header(AUTHORIZATION, token.trim());
        }
        let answer = text_of("the container's credential service", request).await?;
        let (key_id, secret_key) = (field(&answer, "AccessKeyId")?, field(&answer, "SecretAccessKey")?);
        Ok(AwsCredential { key_id, secret_key, token: field(&answer, "Token").ok() })
    }
}

/// A configuration of the type `external_account`: another provider's token is exchanged for one of Google.
pub(crate) struct GoogleFederation(Value);

impl GoogleFederation {
    /// `None` for other kinds of credentials.
    pub fn read(path: &Path) -> Result<Option<GoogleFederation>, String> {
        let settings: Value = serde_json::from_str(&read_text(path)?).unwrap_or_default();
        if settings["type"] != "external_account" {
            return Ok(None);
        }
        if let Some(name) =
            ["audience", "subject_token_type", "token_url"].iter().find(|name| !settings[name].is_string())
        {
            return Err(format!("{} lacks {name:?}", path.display()));
        }
        let source = &settings["credential_source"];
        if !(source["file"].is_string() || source["url"].is_string()) || source["environment_id"].is_string() {
            return Err(format!("the credential_source of {} must be a file or a URL with a token", path.display()));
        }
        Ok(Some(GoogleFederation(settings)))
    }

    async fn subject_token(&self, client: &Client) -> Result<String, String> {
        let source = &self.0["credential_source"];
        let text = match source["file"].as_str() {
            Some(path) => read_text(Path::new(path))?,
            None => {
                let mut request = client.get(source["url"].as_str().unwrap_or_default());
                for (name, value) in source["headers"].as_object().into_iter().flatten() {
                    request = request.header(name, value.as_str().unwrap_or_default());
                }
                text_of("the identity provider", request).await?
            }
        };
        match source["format"]["subject_token_field_name"].as_str().filter(|_| source["format"]["type"] == "json") {
            Some(name) => field(&text, name),
            None => Ok(text.trim().to_owned()),
        }
    }
}

#[async_trait]
impl Issuer for GoogleFederation {
    type Credential = GcpCredential;

    async fn issue(&self, client: &Client) -> Result<GcpCredential, String> {
        let (setting, subject_token) = (|name: &str| self.0[name].as_str(), self.subject_token(client).await?);
        let form = [
            ("grant_type", "urn:ietf:params:oauth:grant-type:token-exchange"),
            ("requested_token_type", "urn:ietf:params:oauth:token-type:access_token"),
            ("scope", GOOGLE_SCOPE),
            ("audience", setting("audience").unwrap_or_default()),
            ("subject_token_type", setting("subject_token_type").unwrap_or_default()),
            ("subject_token", &subject_token),
        ];
        let escaped = |text| percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC);
        let form = form.map(|(name, value)| format!("{name}={}", escaped(value))).join("&");
        let exchange = client.post(setting("token_url").unwrap_or_default());
        let exchange = exchange.header(CONTENT_TYPE, "application/x-www-form-urlencoded").body(form);
        let mut bearer = field(&text_of("the token service", exchange).await?, "access_token")?;
        if let Some(url) = setting("service_account_impersonation_url") {
            let request = client.post(url).bearer_auth(bearer).header(CONTENT_TYPE, "application/json");
            let request = request.body(json!({"scope": [GOOGLE_SCOPE]}).to_string());
            bearer = field(&text_of("the service account", request).await?, "accessToken")?;
        }
        Ok(GcpCredential { bearer })
    }
}
