//! Configures the client of each service from variables and from the options of the URL, which take precedence.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use nonpoison::Mutex;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredentialProvider, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::{
    BackoffConfig, ClientConfigKey, ClientOptions, CredentialProvider, ObjectStore, RetryConfig,
    StaticCredentialProvider,
};

use crate::Variables;
use crate::credentials::{self, AwsContainer, GoogleFederation, Renewing};
use crate::failure::innermost;
use crate::http::{Http, is_true};
use crate::location::{BucketLocation, Service, unquoted};

/// The limit for one request. `bucket` has shorter ones for requests that make no progress.
const REQUEST_TIMEOUT: Duration = Duration::from_mins(5);

/// Variables of the `az` command and of App Service, with the names that `object_store` has for them.
const AZURE_ALIASES: [(&str, AzureConfigKey); 3] = [
    ("AZURE_STORAGE_ACCOUNT", AzureConfigKey::AccountName),
    ("AZURE_STORAGE_KEY", AzureConfigKey::AccessKey),
    ("IDENTITY_ENDPOINT", AzureConfigKey::MsiEndpoint),
];

/// The variables that name files with credentials or authorities, which are read when a client is made.
pub(crate) const FILE_VARIABLES: [&str; 4] =
    ["AWS_CA_BUNDLE", "GOOGLE_APPLICATION_CREDENTIALS", "GOOGLE_SERVICE_ACCOUNT", "GOOGLE_SERVICE_ACCOUNT_PATH"];

/// The objects of a bucket, and the source of its credentials.
#[derive(Clone)]
pub(crate) struct Client {
    pub objects: Arc<dyn ObjectStore>,
    /// Fills the cache of credentials. `objects` would do that too, but its errors don't tell which service has failed.
    pub fetch_credentials: Arc<dyn Fn() -> Fetching + Send + Sync>,
}

type Fetching = BoxFuture<'static, object_store::Result<()>>;

impl Client {
    fn new<Credential: 'static>(
        provider: Arc<dyn CredentialProvider<Credential = Credential>>,
        objects: impl ObjectStore,
        skip_signature: Option<String>,
    ) -> Client {
        let is_anonymous = is_true(skip_signature);
        let fetch = move || {
            let provider = provider.clone();
            async move { if is_anonymous { Ok(()) } else { provider.get_credential().await.map(drop) } }.boxed()
        };
        Client { objects: Arc::new(objects), fetch_credentials: Arc::new(fetch) }
    }
}

/// Makes a new client when the files that it was made from have changed.
pub(crate) struct Clients {
    location: BucketLocation,
    variables: Variables,
    current: Mutex<(Inputs, Client)>,
}

#[derive(Clone, PartialEq, Eq)]
struct Inputs {
    files: Vec<Option<Vec<u8>>>,
    /// Buckets with Object Lock need checksums, but some vendors refuse them.
    sends_checksums: bool,
}

impl Clients {
    pub fn new(location: BucketLocation, variables: Variables) -> Result<Clients, String> {
        for (name, path) in files(location.service, &variables) {
            cli::secrets::check_path(name, &path, cli::secrets::Secret::Key)?;
        }
        // The only error is that a provider is installed already.
        drop(tls::provider().install_default());
        let inputs = Inputs { files: read_files(&variables), sends_checksums: false };
        let current = Mutex::new((inputs, client(&location, &variables, false)?));
        Ok(Clients { location, variables, current })
    }

    pub fn current(&self) -> Client {
        self.update(false)
    }

    /// From now on, uploads have checksums.
    pub fn use_checksums(&self) {
        self.update(true);
    }

    fn update(&self, needs_checksums: bool) -> Client {
        let files = read_files(&self.variables);
        let mut current = self.current.lock();
        let inputs = Inputs { files, sends_checksums: needs_checksums || current.0.sends_checksums };
        // A file may be half written. The old client serves until it is valid, or the service refuses that client.
        if inputs != current.0
            && let Ok(client) = client(&self.location, &self.variables, inputs.sends_checksums)
        {
            *current = (inputs, client);
        }
        current.1.clone()
    }
}

/// The files with credentials or authorities that these variables name for a service, each with its variable.
pub(crate) fn files(service: Service, variables: &Variables) -> Vec<(&'static str, PathBuf)> {
    const TOKEN_VARIABLES: [&str; 3] =
        ["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "AZURE_FEDERATED_TOKEN_FILE"];
    let prefix = match service {
        Service::S3 => "AWS_",
        Service::Google => "GOOGLE_",
        Service::Azure => "AZURE_",
    };
    let names = FILE_VARIABLES.into_iter().chain(TOKEN_VARIABLES);
    let named = names.filter_map(|name| Some((name, unquoted(variables.get(name)?).into())));
    let shared = variables.get("AWS_SHARED_CREDENTIALS_FILE").map(|path| unquoted(path).into());
    let profile = shared.or_else(|| aws_credentials_file(variables)).map(|path| ("AWS_SHARED_CREDENTIALS_FILE", path));
    named.chain(profile).filter(|(name, _)| name.starts_with(prefix)).collect()
}

fn read_files(variables: &Variables) -> Vec<Option<Vec<u8>>> {
    let named = FILE_VARIABLES.iter().filter_map(|name| Some(variable(variables, name).ok()??.into()));
    named.chain(aws_credentials_file(variables)).map(|path| std::fs::read(path).ok()).collect()
}

fn client(location: &BucketLocation, variables: &Variables, sends_checksums: bool) -> Result<Client, String> {
    match location.service {
        Service::S3 => s3(location, variables, sends_checksums),
        Service::Google => google(location, variables),
        Service::Azure => azure(location, variables),
    }
}

fn s3(location: &BucketLocation, variables: &Variables, sends_checksums: bool) -> Result<Client, String> {
    // Not every vendor implements the request that deletes many objects.
    let mut builder = AmazonS3Builder::new().with_client_options(client_options()).with_disable_bulk_delete(true);
    if sends_checksums {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    for (key, value) in settings(variables, "AWS_")? {
        builder = builder.with_config(key, value);
    }
    for (name, value) in &location.options {
        let key = if name == "endpoint" { AmazonS3ConfigKey::S3Endpoint } else { name.parse().map_err(reason)? };
        builder = builder.with_config(key, value);
    }
    builder = with_encryption(with_endpoints(builder, &location.bucket)?)?;
    let authorities = variable(variables, "AWS_CA_BUNDLE")?.map(Path::new);
    for key in transport(builder.get_config_value(&AmazonS3ConfigKey::S3Endpoint), authorities)? {
        builder = builder.with_config(AmazonS3ConfigKey::Client(key), "true");
    }
    let http = Http::new(authorities, variables).map_err(|why| format!("AWS_CA_BUNDLE: {why}"))?;
    if let Some(provider) = aws_credentials(variables, &http)? {
        builder = builder.with_credentials(provider);
    }
    let builder = builder.with_http_connector(http).with_bucket_name(&location.bucket).with_retry(retries());
    let skip_signature = builder.get_config_value(&AmazonS3ConfigKey::SkipSignature);
    let objects = builder.build().map_err(reason)?;
    Ok(Client::new(objects.credentials().clone(), objects, skip_signature))
}

/// `object_store` knows no region in China, and expects the bucket in an endpoint for virtual-hosted requests.
fn with_endpoints(mut builder: AmazonS3Builder, bucket: &str) -> Result<AmazonS3Builder, String> {
    use AmazonS3ConfigKey::{Endpoint, Region, S3Endpoint, StsEndpoint, VirtualHostedStyleRequest};
    let region = builder.get_config_value(&Region).unwrap_or_default();
    if !region.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte)) {
        return Err(format!("{region:?} is not the name of a region"));
    }
    let in_china = |service| region.starts_with("cn-").then(|| format!("https://{service}.{region}.amazonaws.com.cn"));
    if let Some(endpoint) = builder.get_config_value(&StsEndpoint).or_else(|| in_china("sts")) {
        builder = builder.with_config(StsEndpoint, endpoint);
    }
    let given = [S3Endpoint, Endpoint].iter().find_map(|key| builder.get_config_value(key));
    let Some(mut endpoint) = given.or_else(|| in_china("s3")) else { return Ok(builder) };
    if is_true(builder.get_config_value(&VirtualHostedStyleRequest)) {
        is_plain_http(Some(endpoint.clone()))?;
        let url = reqwest::Url::parse(&endpoint).map_err(|error| error.to_string())?;
        let host =
            url.domain().ok_or("virtual_hosted_style_request needs a host name, before which the bucket can stand")?;
        let bucket_host = format!("{bucket}.");
        let named = if host.starts_with(&bucket_host) { "" } else { &bucket_host };
        endpoint = endpoint.trim_end_matches('/').replacen("://", &format!("://{named}"), 1);
    }
    Ok(builder.with_config(S3Endpoint, endpoint))
}

/// `object_store` ignores a KMS key unless the kind of encryption is set too.
fn with_encryption(builder: AmazonS3Builder) -> Result<AmazonS3Builder, String> {
    let setting = |name: &str| builder.get_config_value(&name.parse().ok()?);
    match (setting("sse_kms_key_id"), setting("server_side_encryption")) {
        (Some(key), None) => Ok(builder.with_sse_kms_encryption(key)),
        (Some(_), Some(kind)) if !kind.starts_with("aws:kms") => {
            Err(format!("sse_kms_key_id has no effect with server_side_encryption={kind}; write aws:kms"))
        }
        _ => Ok(builder),
    }
}

/// `~/.aws` is read only for a profile that is named, so that nobody's personal keys are used by accident.
fn aws_credentials_file(variables: &Variables) -> Option<PathBuf> {
    let variable = |name| variable(variables, name).ok().flatten();
    let usual = || variable("AWS_PROFILE").and(variable("HOME")).map(|home| Path::new(home).join(".aws/credentials"));
    variable("AWS_SHARED_CREDENTIALS_FILE").map(PathBuf::from).or_else(usual)
}

/// In the order of AWS's own clients; `None` leaves the choice to `object_store`.
fn aws_credentials(variables: &Variables, http: &Http) -> Result<Option<AwsCredentialProvider>, String> {
    let variable = |name| variable(variables, name);
    if variable("AWS_ACCESS_KEY_ID")?.or(variable("AWS_WEB_IDENTITY_TOKEN_FILE")?).is_some() {
        return Ok(None);
    }
    if let Some(path) = aws_credentials_file(variables) {
        let credential = credentials::aws_profile(&path, variable("AWS_PROFILE")?.unwrap_or("default"))?;
        return Ok(Some(Arc::new(StaticCredentialProvider::new(credential))));
    }
    let (None, Some(url)) =
        (variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")?, variable("AWS_CONTAINER_CREDENTIALS_FULL_URI")?)
    else {
        return Ok(None);
    };
    let token = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN")?.map(str::to_owned);
    let token_file = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")?.map(str::to_owned);
    Ok(Some(Renewing::new(AwsContainer { url: url.to_owned(), token, token_file }, issuer_client(http)?)))
}

/// Services that issue credentials are often local, without TLS.
fn issuer_client(http: &Http) -> Result<reqwest::Client, String> {
    http.client(&client_options().with_allow_http(true)).map_err(|error| innermost(&error))
}

fn google(location: &BucketLocation, variables: &Variables) -> Result<Client, String> {
    // Proxies and emulators may lack the API for batches, and the library doesn't retry the failures within a batch.
    let mut builder =
        GoogleCloudStorageBuilder::new().with_client_options(client_options()).with_disable_bulk_delete(true);
    for (key, value) in settings(variables, "GOOGLE_")? {
        builder = builder.with_config(key, value);
    }
    if let Some((_, endpoint)) = location.options.last() {
        builder = builder.with_config(GoogleConfigKey::BaseUrl, endpoint.trim_end_matches('/'));
    }
    for key in transport(builder.get_config_value(&GoogleConfigKey::BaseUrl), None)? {
        builder = builder.with_config(GoogleConfigKey::Client(key), "true");
    }
    let (http, file) = (Http::new(None, variables)?, variable(variables, "GOOGLE_APPLICATION_CREDENTIALS")?);
    if let Some(federation) = file.map(|path| GoogleFederation::read(Path::new(path))).transpose()?.flatten() {
        builder = builder.with_credentials(Renewing::new(federation, issuer_client(&http)?));
    }
    let builder = builder.with_http_connector(http).with_bucket_name(&location.bucket).with_retry(retries());
    let skip_signature = builder.get_config_value(&GoogleConfigKey::SkipSignature);
    let objects = builder.build().map_err(reason)?;
    Ok(Client::new(objects.credentials().clone(), objects, skip_signature))
}

fn azure(location: &BucketLocation, variables: &Variables) -> Result<Client, String> {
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
    for key in transport(builder.get_config_value(&AzureConfigKey::Endpoint), None)? {
        builder = builder.with_config(AzureConfigKey::Client(key), "true");
    }
    let builder = builder.with_http_connector(Http::new(None, variables)?);
    let builder = builder.with_container_name(&location.bucket).with_retry(retries());
    let skip_signature = builder.get_config_value(&AzureConfigKey::SkipSignature);
    let objects = builder.build().map_err(reason)?;
    Ok(Client::new(objects.credentials().clone(), objects, skip_signature))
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
fn transport(endpoint: Option<String>, authorities: Option<&Path>) -> Result<Vec<ClientConfigKey>, String> {
    let has_authorities = authorities.is_some() || !rustls_native_certs::load_native_certs().certs.is_empty();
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn regions_in_china_have_their_own_endpoints() {
        let endpoints = |is_virtual| {
            let builder =
                AmazonS3Builder::new().with_region("cn-north-1").with_virtual_hosted_style_request(is_virtual);
            let builder = with_endpoints(builder, "b").unwrap();
            [AmazonS3ConfigKey::S3Endpoint, AmazonS3ConfigKey::StsEndpoint]
                .map(|key| builder.get_config_value(&key).unwrap())
        };
        assert_eq!(
            endpoints(false),
            ["https://s3.cn-north-1.amazonaws.com.cn", "https://sts.cn-north-1.amazonaws.com.cn"]
        );
        assert_eq!(endpoints(true)[0], "https://b.s3.cn-north-1.amazonaws.com.cn");
    }

    #[test]
    fn a_virtual_host_names_the_bucket_once() {
        let endpoint = |given: &str| {
            let builder = AmazonS3Builder::new().with_endpoint(given).with_virtual_hosted_style_request(true);
            with_endpoints(builder, "b")
                .map(|builder| builder.get_config_value(&AmazonS3ConfigKey::S3Endpoint).unwrap())
        };
        assert_eq!(endpoint("http://s3.test:9/").as_deref(), Ok("http://b.s3.test:9"));
        assert_eq!(endpoint("http://b.s3.test:9").as_deref(), Ok("http://b.s3.test:9"));
        assert!(endpoint("http://127.0.0.1:9").is_err_and(|error| error.contains("needs a host name")));
    }
}
