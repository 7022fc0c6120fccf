//! Configures the client of each service from variables and from the options of the URL, which take precedence.

use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::{BackoffConfig, ClientConfigKey, ClientOptions, ObjectStore, RetryConfig};

use crate::Variables;
use crate::failure::innermost;
use crate::location::{BucketLocation, Service, unquoted};

/// The limit for one request. `bucket` has shorter ones for requests that make no progress.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);

/// Variables of the `az` command and of App Service, with the names that `object_store` has for them.
const AZURE_ALIASES: [(&str, AzureConfigKey); 3] = [
    ("AZURE_STORAGE_ACCOUNT", AzureConfigKey::AccountName),
    ("AZURE_STORAGE_KEY", AzureConfigKey::AccessKey),
    ("IDENTITY_ENDPOINT", AzureConfigKey::MsiEndpoint),
];

pub(crate) fn client(location: &BucketLocation, variables: &Variables) -> Result<Arc<dyn ObjectStore>, String> {
    // The only error is that a provider is installed already.
    drop(rustls::crypto::ring::default_provider().install_default());
    match location.service {
        Service::S3 => s3(location, variables),
        Service::Google => google(location, variables),
        Service::Azure => azure(location, variables),
    }
}

fn s3(location: &BucketLocation, variables: &Variables) -> Result<Arc<dyn ObjectStore>, String> {
    // Not every maker implements the request that deletes many objects.
    let mut builder = AmazonS3Builder::new().with_client_options(client_options()).with_disable_bulk_delete(true);
    for (key, value) in settings(variables, "AWS_")? {
        builder = builder.with_config(key, value);
    }
    for (name, value) in &location.options {
        let key = if name == "endpoint" { AmazonS3ConfigKey::S3Endpoint } else { name.parse().map_err(reason)? };
        builder = builder.with_config(key, value);
    }
    let region = builder.get_config_value(&AmazonS3ConfigKey::Region).unwrap_or_default();
    if !region.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte)) {
        return Err(format!("{region:?} is not the name of a region"));
    }
    let endpoint = [AmazonS3ConfigKey::S3Endpoint, AmazonS3ConfigKey::Endpoint];
    for key in transport(endpoint.iter().find_map(|key| builder.get_config_value(key)))? {
        builder = builder.with_config(AmazonS3ConfigKey::Client(key), "true");
    }
    Ok(Arc::new(builder.with_bucket_name(&location.bucket).with_retry(retries()).build().map_err(reason)?))
}

fn google(location: &BucketLocation, variables: &Variables) -> Result<Arc<dyn ObjectStore>, String> {
    let mut builder = GoogleCloudStorageBuilder::new().with_client_options(client_options());
    for (key, value) in settings(variables, "GOOGLE_")? {
        builder = builder.with_config(key, value);
    }
    if let Some((_, endpoint)) = location.options.last() {
        builder = builder.with_config(GoogleConfigKey::BaseUrl, endpoint.trim_end_matches('/'));
    }
    for key in transport(builder.get_config_value(&GoogleConfigKey::BaseUrl))? {
        builder = builder.with_config(GoogleConfigKey::Client(key), "true");
    }
    Ok(Arc::new(builder.with_bucket_name(&location.bucket).with_retry(retries()).build().map_err(reason)?))
}

fn azure(location: &BucketLocation, variables: &Variables) -> Result<Arc<dyn ObjectStore>, String> {
    let mut builder = MicrosoftAzureBuilder::new().with_client_options(client_options());
    for (name, key) in AZURE_ALIASES {
        if let Some(value) = variable(variables, name)? {
            builder = builder.with_config(key, value);
        }
    }
    for (key, value) in settings(variables, "AZURE_")? {
        builder = builder.with_config(key, value);
    }
    for (name, value) in &location.options {
        builder = builder.with_config(name.parse().map_err(reason)?, value);
    }
    let account = builder.get_config_value(&AzureConfigKey::AccountName).unwrap_or_default();
    if account.is_empty() || !account.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return Err("set AZURE_STORAGE_ACCOUNT_NAME or ?account_name= to the name of the storage account".into());
    }
    for key in transport(builder.get_config_value(&AzureConfigKey::Endpoint))? {
        builder = builder.with_config(AzureConfigKey::Client(key), "true");
    }
    Ok(Arc::new(builder.with_container_name(&location.bucket).with_retry(retries()).build().map_err(reason)?))
}

fn client_options() -> ClientOptions {
    ClientOptions::new().with_timeout(REQUEST_TIMEOUT)
}

/// Enough for a connection that the server has just closed. The callers retry longer failures themselves.
fn retries() -> RetryConfig {
    let backoff =
        BackoffConfig { init_backoff: Duration::from_millis(50), max_backoff: Duration::from_secs(1), base: 2.0 };
    RetryConfig { backoff, max_retries: 3, retry_timeout: Duration::from_secs(5) }
}

/// The variables with this prefix that `object_store` knows.
fn settings<'a, Key: std::str::FromStr>(variables: &'a Variables, prefix: &str) -> Result<Vec<(Key, &'a str)>, String> {
    let mut settings = Vec::new();
    for name in variables.keys().filter(|name| name.starts_with(prefix)) {
        if let Ok(key) = name.to_ascii_lowercase().parse() {
            settings.extend(variable(variables, name)?.map(|value| (key, value)));
        }
    }
    Ok(settings)
}

/// An empty variable counts as unset. `object_store` would panic on a value that cannot stand in a header.
fn variable<'a>(variables: &'a Variables, name: &str) -> Result<Option<&'a str>, String> {
    let value = variables.get(name).map_or("", |value| unquoted(value));
    let is_document = name == "GOOGLE_SERVICE_ACCOUNT_KEY" || name.ends_with("_CERTIFICATE");
    if !is_document && value.contains(char::is_control) {
        return Err(format!("{name} contains a line break or another control character"));
    }
    Ok(Some(value).filter(|value| !value.is_empty()))
}

/// The options to switch on for this endpoint. Writing `http://` is the operator's consent to a connection without TLS.
fn transport(endpoint: Option<String>) -> Result<Vec<ClientConfigKey>, String> {
    let has_authorities = !rustls_native_certs::load_native_certs().certs.is_empty();
    match (is_plain_http(endpoint)?, has_authorities) {
        (true, true) => Ok(vec![ClientConfigKey::AllowHttp]),
        (true, false) => Ok(vec![ClientConfigKey::AllowHttp, ClientConfigKey::NoSystemCertificates]),
        (false, true) => Ok(Vec::new()),
        (false, false) => Err("no CA certificates were found; install or mount them, or set SSL_CERT_FILE".into()),
    }
}

fn is_plain_http(endpoint: Option<String>) -> Result<bool, String> {
    let Some(endpoint) = endpoint else { return Ok(false) };
    let is_valid = |url: &reqwest::Url| {
        let is_ascii = endpoint.bytes().all(|byte| byte.is_ascii_graphic() && !b"@?#\\\"<>`".contains(&byte));
        is_ascii && ["http://", "https://"].iter().any(|start| endpoint.starts_with(start)) && url.has_host()
    };
    match reqwest::Url::parse(&endpoint) {
        Ok(url) if is_valid(&url) => Ok(url.scheme() == "http"),
        _ => Err("the endpoint must have the form https://HOST[:PORT] or http://HOST[:PORT]".into()),
    }
}

fn reason(error: object_store::Error) -> String {
    match &error {
        object_store::Error::Generic { source, .. } => {
            let (outer, inner) = (source.to_string(), innermost(&error));
            if outer.contains(&inner) { outer } else { format!("{outer}: {inner}") }
        }
        _ => error.to_string(),
    }
}
