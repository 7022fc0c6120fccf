//! Serves the files of the folder `assets`, which the build script lists.

use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::{HeaderValue, Method, Response, StatusCode, header};
use sha2::{Digest, Sha256};
use std::sync::OnceLock;
use web::{gzip, method_not_allowed_but, plain_text, with_type};

struct File {
    path: &'static str,
    content_type: &'static str,
    bytes: &'static [u8],
}

static FILES: &[File] = include!(concat!(env!("OUT_DIR"), "/console_files.rs"));

/// What is derived from each of [`FILES`] when it is first requested.
pub struct Files(Vec<OnceLock<Prepared>>);

struct Prepared {
    /// Weak, because the plain and the compressed form share it.
    etag: String,
    compressed: Option<Bytes>,
}

impl Default for Files {
    fn default() -> Files {
        Files(FILES.iter().map(|_| OnceLock::new()).collect())
    }
}

impl Files {
    pub fn serve(&self, request: &Request) -> Response<Body> {
        let path = if request.uri().path() == "/" { "/index.html" } else { request.uri().path() };
        let Some((file, prepared)) = FILES.iter().zip(&self.0).find(|(file, _)| file.path == path) else {
            return plain_text(StatusCode::NOT_FOUND, "404 page not found");
        };
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            return method_not_allowed_but("GET, HEAD");
        }
        let Prepared { etag, compressed } = prepared.get_or_init(|| Prepared::of(file));
        let cached = request.headers().get(header::IF_NONE_MATCH).and_then(|tags| tags.to_str().ok());
        let mut response = if cached.is_some_and(|tags| tags.split(',').any(|tag| tag.trim() == etag)) {
            with_type(StatusCode::NOT_MODIFIED, file.content_type, Body::empty())
        } else if let Some(compressed) = compressed.clone().filter(|_| gzip::is_accepted(request.headers())) {
            let mut response = with_type(StatusCode::OK, file.content_type, compressed);
            response.headers_mut().insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
            response
        } else {
            with_type(StatusCode::OK, file.content_type, file.bytes)
        };
        let headers = response.headers_mut();
        headers.insert(header::ETAG, HeaderValue::from_str(etag).expect("base64 in quotes"));
        // The browser asks again each time, so that it never mixes the files of two releases.
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
        headers.insert(header::VARY, HeaderValue::from_static("Accept-Encoding"));
        response
    }
}

impl Prepared {
    fn of(file: &File) -> Prepared {
        let etag = format!("W/\"{}\"", super::base64(&Sha256::digest(file.bytes)[..12]));
        // If compression fails, the plain form is served.
        let compressed = gzip::compress(file.bytes).ok().filter(|compressed| compressed.len() < file.bytes.len());
        Prepared { etag, compressed: compressed.map(Bytes::from) }
    }
}
