//! How the documented responses of each service are understood, against a server that follows a script.
//! `tests/faults/archive` tests with real servers.

use std::assert_matches;
use std::sync::Arc;

use archive::store::{Store, StoreError};
use bytes::Bytes;

use crate::scripted::{Server, serve, variables};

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
fn a_list_that_is_not_found_is_no_missing_object() {
    for scheme in ["s3", "gs", "az"] {
        let refused = StoreError::Refused("cannot list log: 404 Not Found".into());
        assert_eq!(open(scheme, &serve(&[(404, "")])).list("log", None), Err(refused), "{scheme}");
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
        ("s3://b?sse_kms_key_id=k&server_side_encryption=AES256", ("A", ""), "has no effect"),
        ("s3://b", ("AWS_CA_BUNDLE", "/missing.pem"), "/missing.pem"),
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

#[test]
fn a_service_without_conditional_writes_is_told_so() {
    let refusal = open("s3", &serve(&[(501, &error("NotImplemented"))])).create("log/1", Bytes::new()).unwrap_err();
    assert_matches!(&refusal, StoreError::Refused(why) if why.contains("has no conditional writes"), "{refusal}");
}

#[test]
fn a_bucket_with_object_lock_gets_checksums() {
    let lock = "<Error><Code>InvalidRequest</Code><Message>Content-MD5 is required with Object Lock</Message></Error>";
    let server = serve(&[(400, lock), (412, ""), (200, "")]);
    assert_eq!(open("s3", &server).create("log/1", Bytes::from("x")), Ok(()));
    let has_checksum = server.requests.try_iter().map(|request| request.contains("x-amz-checksum-sha256: "));
    assert_eq!(Vec::from_iter(has_checksum), [false, true, true]);
}

#[test]
fn a_forbidden_object_is_missing_only_if_a_listing_lacks_it() {
    let get = |listed: &str| {
        let object =
            format!("<Key>pre/fix/{listed}</Key><Size>7</Size><LastModified>2024-01-01T00:00:00Z</LastModified>");
        let listing = format!("<ListBucketResult><Contents>{object}</Contents></ListBucketResult>");
        open("s3", &serve(&[(403, &error("AccessDenied")), (200, &listing)])).get("descriptor")
    };
    assert_eq!(get("log/1"), Err(StoreError::Missing("descriptor".into())));
    assert_matches!(get("descriptor"), Err(StoreError::Refused(_)));
}

#[test]
fn a_proxy_gets_its_credentials_and_no_request_for_the_loopback_address() {
    let (server, proxy) = (serve(&[(200, "direct")]), serve(&[(200, "by proxy")]));
    let address = proxy.endpoint.replace("://", "://me:a%40b@");
    for skips_checks in ["false", "true"] {
        let variables = variables(&[
            ("AWS_ACCESS_KEY_ID", "id"),
            ("AWS_SECRET_ACCESS_KEY", "dummy"),
            ("AWS_ALLOW_INVALID_CERTIFICATES", skips_checks),
            ("HTTP_PROXY", &address),
            ("NO_PROXY", "other.test"),
        ]);
        let get = |endpoint: &str| {
            archivestore::open_with(&format!("s3://b?endpoint={endpoint}"), &variables).unwrap().get("a")
        };
        assert_eq!([get(&server.endpoint).unwrap(), get("http://store.test").unwrap()], ["direct", "by proxy"]);
        assert!(proxy.requests.recv().unwrap().contains("proxy-authorization: basic bwu6yubi"));
    }
}
