//! `/debug/pprof/`: profiles under the paths that `go tool pprof` requests. With `debug=1` they are folded stacks for a
//! flame graph.
//!
//! Written by hand because the crate `pprof` only samples CPU time, while `go tool pprof` also requests heap profiles
//! and symbols.

use std::fmt::Display;
use std::future::{Future, ready};
use std::io;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::{HeaderValue, Method, Response, StatusCode, Uri, header};
use futures_util::stream;
use profile::Profile;
use profile::cpu::{COLLECT_INTERVAL, CpuProfiler};
use profile::heap::{self, Memory};
use tokio::time::{Instant, sleep_until};

use super::super::{TEXT, parameters, plain_text, with_type};
use super::on_profiler_thread;

/// The default duration of a CPU profile, as in Go.
const SECONDS: u64 = 30;
/// The largest request for symbols.
const SYMBOLS_BYTES_MAX: usize = 1 << 20;

/// The profiles and their descriptions on the index page.
const PROFILES: [(&str, &str); 6] = [
    ("allocs", "Memory allocated since the start, by call site (sampled)"),
    ("cmdline", "The command line"),
    ("heap", "Memory in use, by the call site that allocated it (sampled)"),
    ("profile", "CPU time, sampled for ?seconds=30"),
    ("symbol", "Function names for addresses"),
    ("threads", "Stack traces of all threads"),
];
/// Profiles that only Go's runtime has.
const GO_ONLY: [&str; 5] = ["block", "goroutine", "mutex", "threadcreate", "trace"];

pub async fn serve(name: &str, args: &[String], request: Request) -> Response<Body> {
    let uri = request.uri().clone();
    let output = Output { name, as_text: parameters(&uri, "debug").first().is_some_and(|value| value != "0") };
    match name {
        "" => with_type(StatusCode::OK, "text/html; charset=utf-8", index()),
        "cmdline" => with_type(StatusCode::OK, TEXT, args.join("\0")),
        "symbol" => symbols(request).await,
        "profile" => match CpuProfiler::start() {
            Ok(profiler) => output.response(sample_cpu(profiler, seconds(&uri))),
            Err(refused) => failed("Could not enable CPU profiling", &refused),
        },
        "heap" | "allocs" | "threads" if !parameters(&uri, "seconds").is_empty() => {
            refuse(StatusCode::BAD_REQUEST, "this profile is a snapshot and does not support seconds")
        }
        "heap" => output.response(ready(heap::profile(Memory::InUse))),
        "allocs" => output.response(ready(heap::profile(Memory::Allocated))),
        "threads" => match on_profiler_thread(profile::thread_dump).await {
            Some(Ok(profile)) => output.response(ready(profile)),
            Some(Err(refused)) => failed("Could not capture the stacks of the threads", &refused),
            None => failed("Could not capture the stacks of the threads", &THREAD_FAILED),
        },
        _ if GO_ONLY.contains(&name) => {
            refuse(StatusCode::NOT_FOUND, "Unknown profile: only Go's runtime has it; see threads")
        }
        _ => refuse(StatusCode::NOT_FOUND, "Unknown profile"),
    }
}

/// Like Go, uses the default if the value is not a positive number.
fn seconds(uri: &Uri) -> Duration {
    let asked = parameters(uri, "seconds").first().and_then(|value| value.parse().ok());
    Duration::from_secs(asked.filter(|seconds| *seconds > 0).unwrap_or(SECONDS))
}

/// Samples CPU time. Stops early if the client goes away, because that drops the future.
async fn sample_cpu(mut profiler: CpuProfiler, time: Duration) -> Profile {
    let began = Instant::now();
    while began.elapsed() < time {
        let next = Instant::now() + COLLECT_INTERVAL;
        sleep_until(began.checked_add(time).map_or(next, |end| end.min(next))).await;
        profiler.collect();
    }
    profiler.finish()
}

/// The output format of a profile.
struct Output<'a> {
    name: &'a str,
    as_text: bool,
}

impl Output<'_> {
    /// Sends the headers before the profile is ready, because pprof's timeout for them is shorter than a symbol look-up
    /// may take.
    fn response(&self, profile: impl Future<Output = Profile> + Send + 'static) -> Response<Body> {
        let as_text = self.as_text;
        let body = stream::once(async move {
            let profile = profile.await;
            let write = move || if as_text { Ok(profile.to_folded().into_bytes()) } else { profile.to_pprof() };
            on_profiler_thread(write).await.unwrap_or_else(|| Err(io::Error::other(THREAD_FAILED)))
        });
        let kind = if as_text { TEXT } else { "application/octet-stream" };
        let mut response = with_type(StatusCode::OK, kind, Body::from_stream(body));
        let headers = response.headers_mut();
        headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        let disposition = HeaderValue::from_str(&format!("attachment; filename=\"{}\"", self.name));
        headers.extend(disposition.ok().filter(|_| !as_text).map(|value| (header::CONTENT_DISPOSITION, value)));
        response
    }
}

const THREAD_FAILED: &str = "the profiler thread has failed";

fn failed(what: &str, why: &dyn Display) -> Response<Body> {
    refuse(StatusCode::INTERNAL_SERVER_ERROR, &format!("{what}: {why}"))
}

/// pprof shows the text of an error only if this header is set.
fn refuse(status: StatusCode, why: &str) -> Response<Body> {
    let mut response = plain_text(status, why);
    response.headers_mut().insert("x-go-pprof", HeaderValue::from_static("1"));
    response
}

fn index() -> String {
    let row = |(name, what): &(&str, &str)| format!("<li><a href=\"{name}\">{name}</a> {what}.</li>\n");
    let rows: String = PROFILES.iter().map(row).collect();
    format!(
        "<html>\n<head><title>/debug/pprof/</title></head>\n<body>\n<h1>Profiles</h1>\n<ul>\n{rows}</ul>\n\
         <p>For <code>go tool pprof</code>; with <code>?debug=1</code>, folded stacks for a flame graph.</p>\n</body>\n</html>\n"
    )
}

/// Looks up symbols for addresses such as `0x1234+0x5678`, from the body or the query. `num_symbols: 1` tells pprof
/// that symbols are available.
async fn symbols(request: Request) -> Response<Body> {
    let (parts, body) = request.into_parts();
    let asked = match parts.method {
        Method::POST => to_bytes(body, SYMBOLS_BYTES_MAX).await.unwrap_or_default().to_vec(),
        _ => parts.uri.query().unwrap_or_default().as_bytes().to_vec(),
    };
    let look_up = move || {
        let asked = String::from_utf8_lossy(&asked);
        let number = |word: &str| usize::from_str_radix(word.trim().trim_start_matches("0x"), 16).ok();
        let row = |address| Some(format!("{address:#x} {}\n", profile::symbol_name(address)?));
        let rows: String = asked.split('+').filter_map(number).filter_map(row).collect();
        profile::clear_symbol_cache();
        format!("num_symbols: 1\n{rows}")
    };
    match on_profiler_thread(look_up).await {
        Some(text) => with_type(StatusCode::OK, TEXT, text),
        None => failed("Could not look up symbols", &THREAD_FAILED),
    }
}
