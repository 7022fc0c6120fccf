//! Parsing of requests, without a server.

use axum::http::{Method, Uri};
use state::v2::{ErrorCode, V2Error};

use super::form::Form;
use super::params::{Params, parse};
use super::path::{RequestPath, classify};

fn parsed(method: &Method, query: &str) -> Result<Params, V2Error> {
    let mut form = Form::default();
    form.add(query.as_bytes()).expect("a good query");
    parse(method, &form, "/a", 1_000)
}

/// Each check runs with all later ones failing too.
#[test]
fn parameters_are_checked_in_etcds_order() {
    let checks = [
        ("prevIndex=-1", 203, "invalid value for \"prevIndex\""),
        ("waitIndex=", 203, "invalid value for \"waitIndex\""),
        ("recursive=yes", 209, "invalid value for \"recursive\""),
        ("sorted=", 209, "invalid value for \"sorted\""),
        ("wait=2", 209, "invalid value for \"wait\""),
        ("dir=tRUE", 209, "invalid value for \"dir\""),
        ("quorum=x", 209, "invalid value for \"quorum\""),
        ("stream=x", 209, "invalid value for \"stream\""),
        ("wait=true", 209, "\"wait\" can only be used with GET requests"),
        ("prevValue=", 201, "\"prevValue\" cannot be empty"),
        ("noValueOnSuccess=x", 209, "invalid value for \"noValueOnSuccess\""),
        ("ttl=1.5", 202, "invalid value for \"ttl\""),
        ("prevExist=", 209, "invalid value for prevExist"),
        ("refresh=x", 209, "invalid value for refresh"),
    ];
    for (index, (query, code, cause)) in checks.into_iter().enumerate() {
        let all: Vec<&str> = checks[index..].iter().map(|(query, ..)| *query).collect();
        // The first value of a name counts, so `wait=2` hides `wait=true`.
        for query in [query.to_owned(), all.join("&")] {
            let error = parsed(&Method::PUT, &query).expect_err(&query);
            assert_eq!((error.code.number(), error.cause.as_str(), error.index), (code, cause, 0), "{query}");
        }
    }
    for (query, code) in [("refresh=true&ttl=5&value=x", 211), ("refresh=true", 212), ("refresh=true&ttl=", 212)] {
        assert_eq!(parsed(&Method::PUT, query).expect_err(query).code.number(), code);
    }
}

#[test]
fn keys_with_too_many_segments_are_refused() {
    let outcome = |parts| parse(&Method::PUT, &Form::default(), &"/d".repeat(parts), 0).map_err(|error| error.code);
    assert!(outcome(4095).is_ok());
    assert_eq!(outcome(4096).expect_err("too many"), ErrorCode::InvalidField);
}

#[test]
fn unknown_and_repeated_parameters_are_not_stored() {
    let mut form = Form::default();
    form.add("a&b=1&value=x&c&value=y&".repeat(1000).as_bytes()).expect("a good form");
    assert_eq!((form.len(), form.get("value")), (1, Some("x")));
}

#[test]
fn numbers_parse_as_in_go() {
    let prev_index = |text: &str| parsed(&Method::PUT, &format!("prevIndex={text}")).map(|p| p.request.prev_index).ok();
    assert_eq!(prev_index("18446744073709551615"), Some(u64::MAX));
    for text in ["18446744073709551616", "%2B1", "1_0", "0x1", " 1", "%D9%A1"] {
        assert_eq!(prev_index(text), None, "{text}");
    }
    let end = |ttl: &str| parsed(&Method::PUT, &format!("ttl={ttl}")).expect("a number").request.expiration;
    assert_eq!((end(""), end("0"), end("5")), (0, 1_000, 5_000_001_000));
    assert_eq!(end("18446744073709551615"), 1_000 - 1_000_000_000, "overflow wraps");
}

#[test]
fn the_first_value_of_a_name_counts() {
    let request = parsed(&Method::PUT, "value=a%20b+c&value=d&unknown=%00&dir=T").expect("good").request;
    assert_eq!((request.val.as_str(), request.dir, request.path.as_str()), ("a b c", true, "/1/a"));
    let bad = |text: &str| Form::default().add(text.as_bytes()).expect_err(text).to_string();
    assert_eq!(bad("a=1&b=%zz&c;d"), "invalid URL escape \"%zz\"");
    assert_eq!(bad("a=%4"), "invalid URL escape \"%4\"");
    assert_eq!(bad("a;b"), "invalid semicolon separator in query");
}

#[test]
fn paths_are_unescaped_and_classified() {
    let of = |path: &str| classify(&path.parse::<Uri>().expect("a URI"));
    assert_eq!(of("/v2/keys/a%20b/"), RequestPath::Clean("/v2/keys/a b/".into()));
    assert_eq!(of("/v2/keys/a%2Fb"), RequestPath::Clean("/v2/keys/a/b".into()));
    assert_eq!(of("/v2//keys/%2e%2E/x/"), RequestPath::Unclean(b"/v2/x/".to_vec()));
    assert_eq!(of("/v2/keys/%zz"), RequestPath::Malformed);
    assert_eq!(of("/v2/keys/%ff"), RequestPath::NotText);
    assert_eq!(of("/"), RequestPath::Clean("/".into()));
}
