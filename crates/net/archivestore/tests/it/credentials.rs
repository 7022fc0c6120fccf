//! Credentials from files and services, and the options that sign or encrypt. Every address is that of a scripted server.

use std::assert_matches;
use std::fs;
use std::net::TcpListener;

use archive::store::StoreError;
use serde_json::json;

use crate::scripted::{serve, variables};

#[test]
fn a_file_of_profiles_is_read_again_when_it_changes() {
    let (server, folder) = (serve(&[(200, "x")]), tempfile::tempdir().unwrap());
    let path = folder.path().join("credentials");
    let write = |id: &str| {
        let text = format!(
            "\u{feff}[default]\r\naws_access_key_id=no\r\n[etcd] # ours\r\naws_access_key_id = {id}\r\naws_secret_access_key = s\r\n"
        );
        fs::write(&path, text).unwrap();
    };
    write("first");
    let variables = variables(&[("AWS_SHARED_CREDENTIALS_FILE", path.to_str().unwrap()), ("AWS_PROFILE", "etcd")]);
    let store = archivestore::open_with(&format!("s3://b?endpoint={}", server.endpoint), &variables).unwrap();
    // An empty key stands for a file that is being written.
    for (written, used) in [("first", "first"), ("", "first"), ("second", "second")] {
        write(written);
        store.get("a").unwrap();
        assert!(server.requests.recv().unwrap().contains(&format!("credential={used}/")), "{written}");
    }
}

#[test]
fn a_container_gets_credentials_with_its_token() {
    let issued = json!({"AccessKeyId": "id", "SecretAccessKey": "s", "Token": "session"}).to_string();
    let (server, issuer) = (serve(&[(200, "x")]), serve(&[(200, &issued)]));
    let variables = variables(&[
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &issuer.endpoint),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN", "mine"),
    ]);
    let store =
        archivestore::open_with(&format!("s3://b?endpoint={}&sse_kms_key_id=k", server.endpoint), &variables).unwrap();
    store.get("a").unwrap();
    assert!(server.requests.recv().unwrap().contains("x-amz-security-token: session"));
    // This server overwrites, so only the check of that is sent.
    store.create("a", "x".into()).unwrap_err();
    assert!(server.requests.recv().unwrap().contains("x-amz-server-side-encryption-aws-kms-key-id: k"));
    let asked = Vec::from_iter(issuer.requests.try_iter());
    assert_matches!(&asked[..], [only] if only.contains("authorization: mine"), "{asked:?}");
}

#[test]
fn a_federated_token_is_exchanged_for_one_of_a_service_account() {
    let (server, folder) = (serve(&[(200, "x")]), tempfile::tempdir().unwrap());
    let google = serve(&[
        (400, r#"{"error": "invalid_grant"}"#),
        (200, r#"{"access_token": "pool"}"#),
        (200, r#"{"accessToken": "account"}"#),
    ]);
    let (token, settings) = (folder.path().join("token"), folder.path().join("settings.json"));
    fs::write(&token, "outside\n").unwrap();
    let document = json!({
        "type": "external_account", "audience": "pool", "subject_token_type": "jwt", "credential_source": {"file": token},
        "token_url": google.endpoint, "service_account_impersonation_url": google.endpoint,
    });
    fs::write(&settings, document.to_string()).unwrap();
    let variables = variables(&[("GOOGLE_APPLICATION_CREDENTIALS", settings.to_str().unwrap())]);
    let store = archivestore::open_with(&format!("gs://b?endpoint={}", server.endpoint), &variables).unwrap();
    let refusal = "cannot read a: no credentials: the token service answers 400 Bad Request: invalid_grant";
    assert_eq!(store.get("a").unwrap_err().to_string(), refusal);
    store.get("a").unwrap();
    let asked = Vec::from_iter(google.requests.try_iter());
    assert!(
        asked[1].ends_with("&subject_token=outside") && asked[2].contains("authorization: bearer pool"),
        "{asked:?}"
    );
    assert!(server.requests.recv().unwrap().contains("authorization: bearer account"));
}

#[test]
fn a_token_service_that_fails_is_named_and_the_bucket_is_not_asked() {
    let (server, refusing, folder) = (serve(&[(200, "x")]), serve(&[(401, "")]), tempfile::tempdir().unwrap());
    let token = folder.path().join("token");
    fs::write(&token, "dummy").unwrap();
    let failure = |scheme: &str, pairs: &[(&str, &str)]| {
        let store = archivestore::open_with(&format!("{scheme}://b?endpoint={}", server.endpoint), &variables(pairs));
        store.unwrap().get("a").unwrap_err()
    };
    // The listener is dropped, so its port is closed.
    let closed = format!("https://{}", TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap());
    let aws = [
        ("AWS_WEB_IDENTITY_TOKEN_FILE", token.to_str().unwrap()),
        ("AWS_ROLE_ARN", "r"),
        ("AWS_ENDPOINT_URL_STS", &closed),
    ];
    let start = "cannot read a: no credentials: the token service";
    let unreachable = failure("s3", &aws);
    assert_matches!(&unreachable, StoreError::Unavailable(why) if why.starts_with(start), "{unreachable}");
    let azure = [
        ("AZURE_STORAGE_ACCOUNT", "account"),
        ("AZURE_CLIENT_ID", "id"),
        ("AZURE_TENANT_ID", "tenant"),
        ("AZURE_CLIENT_SECRET", "dummy"),
        ("AZURE_AUTHORITY_HOST", &refusing.endpoint),
    ];
    assert_eq!(failure("az", &azure), StoreError::Refused(format!("{start} {}: 401 Unauthorized", refusing.endpoint)));
    assert_eq!(server.requests.try_iter().count(), 0);
}

#[test]
fn a_public_bucket_needs_no_credentials() {
    let (server, metadata) = (serve(&[(200, "x")]), serve(&[(404, "")]));
    let variables = variables(&[("AWS_SKIP_SIGNATURE", "true"), ("AWS_METADATA_ENDPOINT", &metadata.endpoint)]);
    let store = archivestore::open_with(&format!("s3://b?endpoint={}", server.endpoint), &variables).unwrap();
    assert_eq!(store.get("a").unwrap(), "x");
}
