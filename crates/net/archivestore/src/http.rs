//! The HTTP clients of object storage. They accept the certificates that the rest of the project accepts.

use std::path::Path;

use object_store::client::{HttpClient, HttpConnector, ReqwestConnector};
use object_store::{ClientConfigKey, ClientOptions};

#[derive(Clone, Debug)]
pub(crate) struct Http(tls::Connector);

impl Http {
    /// Trusts the authorities in this file, or those of the system.
    pub fn new(authorities: Option<&Path>) -> Result<Http, String> {
        let settings =
            tls::Settings { trusted_ca: authorities.map(Path::to_owned).unwrap_or_default(), ..Default::default() };
        tls::Connector::new(&settings, &[b"http/1.1"]).map(Http).map_err(|error| error.to_string())
    }

    pub fn client(&self, options: &ClientOptions) -> reqwest::Result<reqwest::Client> {
        let setting = |key| options.get_config_value(&key);
        let duration = |key| humantime::parse_duration(&setting(key)?).ok();
        let mut builder = reqwest::Client::builder().tls_backend_preconfigured(self.0.client_config());
        builder = builder.user_agent(setting(ClientConfigKey::UserAgent).unwrap_or_else(|| "quorate".to_owned()));
        if let Some(timeout) = duration(ClientConfigKey::Timeout) {
            builder = builder.timeout(timeout);
        }
        if let Some(timeout) = duration(ClientConfigKey::ConnectTimeout) {
            builder = builder.connect_timeout(timeout);
        }
        if let Some(url) = setting(ClientConfigKey::ProxyUrl) {
            let excluded =
                setting(ClientConfigKey::ProxyExcludes).and_then(|hosts| reqwest::NoProxy::from_string(&hosts));
            builder = builder.proxy(reqwest::Proxy::all(url)?.no_proxy(excluded));
        }
        builder.https_only(!is_true(setting(ClientConfigKey::AllowHttp))).build()
    }
}

impl HttpConnector for Http {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        // These two replace the rules for certificates.
        if options.get_config_value(&ClientConfigKey::ProxyCaCertificate).is_some()
            || is_true(options.get_config_value(&ClientConfigKey::AllowInvalidCertificates))
        {
            return ReqwestConnector::default().connect(options);
        }
        let failed = |error: reqwest::Error| object_store::Error::Generic { store: "HTTP", source: error.into() };
        self.client(options).map(HttpClient::new).map_err(failed)
    }
}

/// By the rules of `object_store`.
pub(crate) fn is_true(setting: Option<String>) -> bool {
    setting.is_some_and(|text| ["1", "true", "on", "yes", "y"].contains(&text.to_lowercase().as_str()))
}
