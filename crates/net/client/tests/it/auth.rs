//! Tests of the login and the renewal of tokens.

#[allow(dead_code, reason = "the other tests need more of the server")]
use std::time::Duration;

use crate::fake::{Fake, Script, config};
use client::{Client, Config, Credentials, Error, keep_alive_once, methods};
use proto::etcdserverpb::{PutRequest, RangeRequest, ResponseHeader, WatchCreateRequest, WatchResponse};
use tonic::Status;

const FAILED: &str = "etcdserver: authentication failed, invalid user ID or password";

fn run<T>(test: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(test)
}

fn guarded(script: Script) -> Script {
    Script { password: Some("secret".into()), ..script }
}

fn user(fake: &Fake, password: &str) -> Client {
    let credentials = Some(Credentials { user: "ann".into(), password: password.into() });
    let client = Client::new(Config { credentials, ..config(&[fake.address]) }).unwrap();
    client.until(Some(tokio::time::Instant::now() + Duration::from_secs(10)))
}

async fn put(client: &Client) -> Result<(), Error> {
    client.call(&methods::PUT, PutRequest::default()).await.map(|_| ())
}

fn logins(fake: &Fake) -> usize {
    fake.seen(|script| script.logins.len())
}

#[test]
fn a_user_logs_in_before_the_first_call_and_once_for_many() {
    run(async {
        let fake = Fake::start(guarded(Script::default())).await;
        let client = user(&fake, "secret");
        let clone = client.clone();
        let (one, two, three) = tokio::join!(put(&client), put(&client), put(&clone));
        for outcome in [one, two, three] {
            outcome.unwrap();
        }
        client.login().await.unwrap();
        assert_eq!(fake.seen(|script| script.logins.clone()), ["ann"]);
    });
}

#[test]
fn a_client_without_a_user_does_not_authenticate() {
    run(async {
        let fake = Fake::start(guarded(Script::default())).await;
        let client = Client::new(config(&[fake.address])).unwrap();
        client.login().await.unwrap();
        assert_eq!(put(&client).await.unwrap_err().to_string(), "etcdserver: user name is empty");
        let empty = user(&fake, "");
        assert_eq!(put(&empty).await.unwrap_err().to_string(), "etcdserver: user name is empty");
        assert_eq!(logins(&fake), 0);
    });
}

#[test]
fn a_wrong_password_is_told_by_the_login_and_by_each_call() {
    run(async {
        let fake = Fake::start(guarded(Script::default())).await;
        let client = user(&fake, "guess");
        assert_eq!(client.login().await.unwrap_err().to_string(), FAILED);
        assert_eq!(put(&client).await.unwrap_err().to_string(), FAILED);
        assert_eq!(logins(&fake), 2);
        assert!(!format!("{:?}", client.config().credentials).contains("guess"), "passwords are not shown");
    });
}

#[test]
fn a_login_where_authentication_is_off_is_made_good_when_it_comes_on() {
    run(async {
        let fake = Fake::start(Script::default()).await;
        let client = user(&fake, "secret");
        client.login().await.unwrap();
        put(&client).await.unwrap();
        fake.script.lock().password = Some("secret".into());
        put(&client).await.unwrap();
        assert_eq!(logins(&fake), 2);
    });
}

#[test]
fn writes_and_reads_are_repeated_with_a_new_token() {
    run(async {
        let fake = Fake::start(guarded(Script::default())).await;
        let client = user(&fake, "secret");
        put(&client).await.unwrap();
        fake.script.lock().valid = None;
        put(&client).await.unwrap();
        fake.script.lock().failures = [
            Status::invalid_argument("etcdserver: revision of auth store is old"),
            Status::invalid_argument("etcdserver: revision of auth store is old"),
        ]
        .into();
        client.call(&methods::RANGE, RangeRequest::default()).await.unwrap();
        assert_eq!(logins(&fake), 4);
    });
}

#[test]
fn a_changed_password_ends_the_calls() {
    run(async {
        let fake = Fake::start(guarded(Script::default())).await;
        let client = user(&fake, "secret");
        put(&client).await.unwrap();
        {
            let mut script = fake.script.lock();
            script.valid = None;
            script.password = Some("other".into());
        }
        assert_eq!(put(&client).await.unwrap_err().to_string(), FAILED);
        assert_eq!(logins(&fake), 2);
    });
}

#[test]
fn a_token_that_was_given_is_used_as_it_is_and_never_replaced() {
    run(async {
        let fake = Fake::start(guarded(Script { valid: Some("made.elsewhere".into()), ..Script::default() })).await;
        let with = |token: &str| Config {
            token: Some(token.into()),
            credentials: Some(Credentials { user: "ann".into(), password: "secret".into() }),
            ..config(&[fake.address])
        };
        put(&Client::new(with("made.elsewhere")).unwrap()).await.unwrap();
        let error = put(&Client::new(with("worn")).unwrap()).await.unwrap_err();
        assert_eq!(error.to_string(), "etcdserver: invalid auth token");
        assert_eq!(Client::new(with("a\nb")).err(), Some(Error::BadToken));
        assert_eq!(logins(&fake), 0);
    });
}

#[test]
fn a_user_known_by_certificate_repeats_what_came_too_early() {
    run(async {
        let old = Status::invalid_argument("etcdserver: revision of auth store is old");
        let fake = Fake::start(Script { failures: [old].into(), ..Script::default() }).await;
        put(&Client::new(config(&[fake.address])).unwrap()).await.unwrap();
        assert_eq!(fake.seen(|script| script.calls.len()), 2);
    });
}

fn event() -> Result<WatchResponse, Status> {
    let header = Some(ResponseHeader { revision: 9, ..ResponseHeader::default() });
    Ok(WatchResponse { header, events: vec![proto::mvccpb::Event::default()], ..WatchResponse::default() })
}

#[test]
fn a_watch_whose_token_is_refused_is_created_again() {
    run(async {
        let fake = Fake::start(guarded(Script { watches: [vec![event()]].into(), ..Script::default() })).await;
        let client = user(&fake, "secret");
        client.login().await.unwrap();
        fake.script.lock().valid = None;
        let mut watch = client.watch(WatchCreateRequest::default());
        assert_eq!(watch.next().await.unwrap().unwrap().events.len(), 1);
        assert!(logins(&fake) > 1);
        fake.script.lock().password = Some("other".into());
        let denied = user(&fake, "secret").watch(WatchCreateRequest::default()).next().await.unwrap().unwrap_err();
        assert_eq!(denied.to_string(), FAILED);
    });
}

#[test]
fn a_renewal_whose_token_is_refused_is_sent_again() {
    run(async {
        let fake = Fake::start(guarded(Script { ttls: [5].into(), ..Script::default() })).await;
        let client = user(&fake, "secret");
        client.login().await.unwrap();
        fake.script.lock().valid = None;
        assert_eq!(keep_alive_once(&client, 7).await.unwrap().ttl, 5);
        assert!(logins(&fake) > 1);
    });
}
