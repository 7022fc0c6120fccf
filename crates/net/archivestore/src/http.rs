//! The HTTP clients of object storage. They have the rules for certificates and proxies that the rest of the project has.

use std::path::Path;

use netio::{ProxyEnvironment, ProxyPolicy};
use object_store::client::{HttpClient, HttpConnector, ReqwestConnector};
use object_store::{ClientConfigKey, ClientOptions};

use crate::Variables;

#[derive(Clone, Debug)]
pub(crate) struct Http {
    tls: tls::Connector,
    proxies: ProxyPolicy,
}

impl Http {
    /// Trusts the authorities in this file, or those of the system. The variables override the proxies of the process.
    pub fn new(authorities: Option<&Path>, variables: &Variables) -> Result<Http, String> {
        let settings =
            tls::Settings { trusted_ca: authorities.map(Path::to_owned).unwrap_or_default(), ..Default::default() };
        let tls = tls::Connector::new(&settings, &[b"http/1.1"]).map_err(|error| error.to_string())?;
        Ok(Http { tls, proxies: proxies(|name| variables.get(name).cloned().or_else(|| std::env::var(name).ok())) })
    }

    pub fn client(&self, options: &ClientOptions) -> reqwest::Result<reqwest::Client> {
        let setting = |key| options.get_config_value(&key);
        let duration = |key| humantime::parse_duration(&setting(key)?).ok();
        let mut builder = if is_true(setting(ClientConfigKey::AllowInvalidCertificates)) {
            reqwest::Client::builder().tls_danger_accept_invalid_certs(true).http1_only()
        } else {
            reqwest::Client::builder().tls_backend_preconfigured(self.tls.client_config())
        };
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
        } else {
            let proxies = self.proxies.clone();
            builder = builder.proxy(reqwest::Proxy::custom(move |url| proxy_for(&proxies, url)));
        }
        builder.https_only(!is_true(setting(ClientConfigKey::AllowHttp))).build()
    }
}

impl HttpConnector for Http {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        // A proxy with its own CA replaces the rules for certificates.
        let is_set = |key| options.get_config_value(&key).is_some();
        if is_set(ClientConfigKey::ProxyUrl) && is_set(ClientConfigKey::ProxyCaCertificate) {
            return ReqwestConnector::default().connect(options);
        }
        let failed = |error: reqwest::Error| object_store::Error::Generic { store: "HTTP", source: error.into() };
        self.client(options).map(HttpClient::new).map_err(failed)
    }
}

/// Go's rules, and `ALL_PROXY`, which Go lacks.
fn proxies(variable: impl Fn(&str) -> Option<String>) -> ProxyPolicy {
    let filled = |name: &str| variable(name).filter(|value| !value.is_empty());
    // The names in lower case are asked last.
    let with_fallback = |name: &str| match name {
        "http_proxy" | "https_proxy" => [name, "ALL_PROXY", "all_proxy"].into_iter().find_map(filled),
        _ => variable(name),
    };
    ProxyPolicy::FromEnvironment(Box::new(ProxyEnvironment::from_variables(with_fallback)))
}

/// A CGI program, which must not trust `HTTP_PROXY`, connects directly.
fn proxy_for(proxies: &ProxyPolicy, url: &reqwest::Url) -> Option<String> {
    let host = url.host_str()?.trim_matches(['[', ']']);
    let proxy = proxies.proxy_for(url.scheme() == "https", host, url.port_or_known_default()?).ok()??;
    Some(proxy.secret_url())
}

/// By the rules of `object_store`.
pub(crate) fn is_true(setting: Option<String>) -> bool {
    setting.is_some_and(|text| ["1", "true", "on", "yes", "y"].contains(&text.to_lowercase().as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxies_are_chosen_as_in_go() {
        for (variables, url, expected) in [
            ("HTTP_PROXY=p:1", "http://s3.test", Some("http://p:1")),
            ("HTTP_PROXY=p:1", "https://s3.test", None),
            ("HTTP_PROXY=p:1", "http://[::1]:9000", None),
            ("HTTPS_PROXY= https_proxy=socks5://me:a%40b@p", "https://s3.test", Some("socks5h://me:a%40b@p:1080")),
            ("HTTPS_PROXY=p:1 NO_PROXY=*.test", "https://s3.test", None),
            ("HTTPS_PROXY=p:1 NO_PROXY=s3.test:443", "https://s3.test", None),
            ("HTTPS_PROXY=p:1 NO_PROXY=s3.test:443", "https://s3.test:9000", Some("http://p:1")),
            ("HTTPS_PROXY=p:1 no_proxy=*", "https://192.0.2.1", None),
            ("ALL_PROXY=a:1", "https://s3.test", Some("http://a:1")),
            ("ALL_PROXY=a:1 https_proxy=p:1", "https://s3.test", Some("http://p:1")),
        ] {
            let pairs = || variables.split(' ').filter_map(|pair| pair.split_once('='));
            let proxies = proxies(|name| pairs().find(|pair| pair.0 == name).map(|pair| pair.1.to_owned()));
            assert_eq!(proxy_for(&proxies, &url.parse().unwrap()).as_deref(), expected, "{variables} {url}");
        }
    }
}
