//! The HTTP services of the proxy: it forwards most requests and answers a few itself.

use std::net::IpAddr;

use hyper::body::Incoming;
use hyper::header::{ALLOW, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use hyper::{Method, Request, Response, StatusCode};
use v2client::{ResponseBody, ReverseProxy};

use config::{Config, ProxyMode};
use serve::clients::http1::{Http1Service, PagePolicy};
use telemetry::metrics;

const TEXT: &str = "text/plain; charset=utf-8";

/// The service on client listeners.
pub struct ProxyService {
    proxy: ReverseProxy,
    pages: PagePolicy,
    reads_only: bool,
}

impl ProxyService {
    pub fn new(config: &Config, proxy: ReverseProxy) -> ProxyService {
        let reads_only = config.proxy.mode == ProxyMode::ReadOnly;
        ProxyService { proxy, pages: web::page_policy(config), reads_only }
    }

    fn endpoints(&self, method: &Method) -> Response<ResponseBody> {
        if method == Method::GET {
            let endpoints = serde_json::json!({ "endpoints": self.proxy.endpoints() });
            return v2client::response(StatusCode::OK, TEXT, format!("{endpoints}\n"));
        }
        let mut response = v2client::response(StatusCode::METHOD_NOT_ALLOWED, TEXT, "Method Not Allowed\n".to_owned());
        response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET"));
        response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        response
    }
}

impl Http1Service for ProxyService {
    fn pages(&self) -> &PagePolicy {
        &self.pages
    }

    async fn handle(&self, request: Request<Incoming>, remote: Option<IpAddr>) -> Response<ResponseBody> {
        if request.uri().path() == "/metrics" {
            return metrics_page(&self.proxy);
        }
        if self.reads_only && request.method() != Method::GET {
            return v2client::response(StatusCode::NOT_IMPLEMENTED, "", String::new());
        }
        match request.uri().path() {
            _ if request.method() == Method::OPTIONS => v2client::response(StatusCode::OK, "", String::new()),
            "/v2/config/local/proxy" => self.endpoints(request.method()),
            _ => self.proxy.forward(request, remote).await,
        }
    }
}

/// The service on metrics listeners.
pub struct ProxyStats {
    pub proxy: ReverseProxy,
    pub pages: PagePolicy,
}

impl Http1Service for ProxyStats {
    fn pages(&self) -> &PagePolicy {
        &self.pages
    }

    async fn handle(&self, request: Request<Incoming>, _: Option<IpAddr>) -> Response<ResponseBody> {
        match request.uri().path() {
            "/metrics" => metrics_page(&self.proxy),
            _ => v2client::response(StatusCode::NOT_FOUND, TEXT, "404 page not found\n".to_owned()),
        }
    }
}

fn metrics_page(proxy: &ReverseProxy) -> Response<ResponseBody> {
    v2client::response(StatusCode::OK, metrics::CONTENT_TYPE, metrics::proxy_page(&proxy.metrics()))
}
