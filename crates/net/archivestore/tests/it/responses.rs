//! How the documented responses of each service are understood, against a server that follows a script.
//! `tests/archive` tests with real servers.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, mpsc};

use archive::store::{Store, StoreError};
use archivestore::Variables;
use bytes::Bytes;

struct Server {
    endpoint: String,
    /// The head of each request, in lower case.
    requests: mpsc::Receiver<String>,
}

/// Sends these responses in order; the last one repeats.
fn serve(script: &[(u16, &str)]) -> Server {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let script: Vec<(u16, String)> = script.iter().map(|(status, body)| (*status, body.to_string())).collect();
    let (seen, requests) = mpsc::channel();
    std::thread::spawn(move || {
        for (turn, connection) in listener.incoming().enumerate() {
            let mut connection = BufReader::new(connection.unwrap());
            let mut head = String::new();
            while connection.read_line(&mut head).unwrap() > 2 {}
            let head = head.to_lowercase();
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            connection.read_exact(&mut vec![0; length.unwrap_or(0)]).unwrap();
            drop(seen.send(head));
            let (status, body) = &script[turn.min(script.len() - 1)];
            let headers = "connection: close\r\netag: \"1\"\r\nlast-modified: Mon, 01 Jan 2024 00:00:00 GMT";
            let response = format!("HTTP/1.1 {status} X\r\n{headers}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            connection.get_mut().write_all(response.as_bytes()).unwrap();
        }
    });
    Server { endpoint, requests }
}

fn variables(pairs: &[(&str, &str)]) -> Variables {
    pairs.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
}

fn open(scheme: &str, server: &Server) -> Arc<dyn Store> {
    let variables = variables(&[
        ("AWS_ACCESS_KEY_ID", "id\r\n"),
        ("AWS_SECRET_ACCESS_KEY", "dummy"),
        ("AWS_ENDPOINT_URL_S3", "http://127.0.0.1:1"),
        ("AZURE_STORAGE_ACCOUNT", "account"),
        ("AZURE_STORAGE_SAS_TOKEN", "sig=dummy"),
        ("GOOGLE_BEARER_TOKEN", "dummy"),
    ]);
    archivestore::open_with(&format!("{scheme}://bucket/pre/fix?endpoint={}", server.endpoint), &variables).unwrap()
}

fn error(code: &str) -> String {
    format!("<Error><Code>{code}</Code><Message>Why.\nRequestId:1</Message><StringToSign>dummy</StringToSign></Error>")
}

#[test]
fn creation_is_conditional() {
    let exists = Err(StoreError::Exists("log/1".into()));
    let conflict = "cannot create log/1: 409 Conflict: ConditionalRequestConflict: Why.";
    for (scheme, condition, status, code, expected) in [
        ("s3", "if-none-match: *", 200, "", Ok(())),
        ("s3", "if-none-match: *", 412, "PreconditionFailed", exists.clone()),
        ("s3", "if-none-match: *", 409, "ConditionalRequestConflict", Err(StoreError::Unavailable(conflict.into()))),
        ("gs", "x-goog-if-generation-match: 0", 412, "PreconditionFailed", exists.clone()),
        ("az", "if-none-match: *", 409, "BlobAlreadyExists", exists.clone()),
        ("az", "if-none-match: *", 412, "ConditionNotMet", exists),
    ] {
        let server = serve(&[(412, ""), (status, &error(code))]);
        assert_eq!(open(scheme, &server).create("log/1", Bytes::from("x")), expected, "{scheme} {status}");
        let request = server.requests.try_iter().last().unwrap().replace("%2f", "/");
        assert!(request.starts_with("put /bucket/pre/fix/log/1") && request.contains(condition), "{request}");
    }
}

#[test]
fn a_service_that_overwrites_gets_no_object() {
    let server = serve(&[(200, "")]);
    let refused = StoreError::Refused("the service ignores conditional writes, which an archive needs".into());
    assert_eq!(open("s3", &server).create("log/1", Bytes::new()), Err(refused));
    assert!(server.requests.try_iter().all(|request| !request.contains("log/1")));
}

#[test]
fn errors_are_short_and_say_whether_to_try_again() {
    let refused = |cause: &str| StoreError::Refused(format!("cannot read a: {cause}: Why."));
    let unavailable = |cause: &str| StoreError::Unavailable(format!("cannot read a: {cause}: Why."));
    for (scheme, status, code, expected) in [
        ("s3", 404, "NoSuchKey", StoreError::Missing("a".into())),
        ("s3", 404, "NoSuchBucket", refused("404 Not Found: NoSuchBucket")),
        ("az", 404, "ContainerNotFound", refused("404 Not Found: ContainerNotFound")),
        ("s3", 403, "SignatureDoesNotMatch", refused("403 Forbidden: SignatureDoesNotMatch")),
        ("s3", 400, "RequestTimeout", unavailable("400 Bad Request: RequestTimeout")),
        ("s3", 503, "SlowDown", unavailable("503 Service Unavailable: SlowDown")),
        ("gs", 429, "SlowDown", unavailable("429 Too Many Requests: SlowDown")),
    ] {
        assert_eq!(open(scheme, &serve(&[(status, &error(code))])).get("a"), Err(expected));
    }
}

#[test]
fn pages_are_joined_filtered_and_sorted() {
    let page = |names: &[&str], rest: &str| {
        let time = "<LastModified>2024-01-01T00:00:00Z</LastModified>";
        let object = |name| format!("<Contents><Key>pre/fix/{name}</Key><Size>7</Size>{time}</Contents>");
        format!("<ListBucketResult>{}{rest}</ListBucketResult>", names.iter().map(object).collect::<String>())
    };
    let more = "<NextContinuationToken>next</NextContinuationToken>";
    let pages = [page(&["log/4", "log/1", "log/"], more), page(&[], more), page(&["log/2", "log/3"], "")];
    let server = serve(&[(200, &pages[0]), (200, &pages[1]), (503, ""), (200, &pages[2])]);
    let listed = open("s3", &server).list("log", Some("log/2")).unwrap();
    assert_eq!(listed.iter().map(|object| object.name.as_str()).collect::<Vec<_>>(), ["log/3", "log/4"]);
    assert!(server.requests.recv().unwrap().contains("start-after=pre%2ffix%2flog%2f2"));
}

#[test]
fn missing_credentials_are_named() {
    let server = serve(&[(404, "")]);
    let variables = variables(&[("AWS_METADATA_ENDPOINT", &server.endpoint), ("AWS_ENDPOINT_URL", &server.endpoint)]);
    let store = archivestore::open_with("s3://bucket", &variables).unwrap();
    let text = "cannot read a: no credentials in the environment, and none from the metadata service: 404 Not Found";
    assert_eq!(store.get("a"), Err(StoreError::Unavailable(text.into())));
}

#[test]
fn wrong_settings_are_refused_at_once() {
    for (url, variable, reason) in [
        ("s3://b?endpoint=localhost:9000", ("A", ""), "the endpoint must have the form"),
        ("s3://b?region=a b", ("A", ""), "\"a b\" is not the name of a region"),
        ("s3://b", ("AWS_SESSION_TOKEN", "dum\nmy"), "AWS_SESSION_TOKEN contains a line break"),
        ("s3://b", ("AWS_ACCESS_KEY_ID", "id"), "Missing SecretAccessKey"),
        ("az://b", ("A", ""), "set AZURE_STORAGE_ACCOUNT_NAME"),
        ("gs://b", ("GOOGLE_APPLICATION_CREDENTIALS", "/missing.json"), "/missing.json"),
    ] {
        let error = archivestore::open_with(url, &variables(&[variable])).err().unwrap().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[tokio::test]
async fn a_store_can_be_opened_and_dropped_inside_a_runtime() {
    let server = serve(&[(200, "content")]);
    assert_eq!(open("gs", &server).get("a").unwrap(), "content");
}
