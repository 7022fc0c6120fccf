//! Unusual media types, bodies, paths, members and users.

use crate::v2::generate::Request;

const FORM: &str = "application/x-www-form-urlencoded";

/// The requests, in the order in which both servers receive them.
pub fn requests() -> Vec<Request> {
    let request = |method, target: &str, kind: &'static str, body: &str| {
        let headers = if kind.is_empty() { Vec::new() } else { vec![("Content-Type", kind)] };
        Request { method, target: target.to_owned(), headers, body: body.to_owned() }
    };
    let put = |kind, body: &str| request("PUT", "/v2/keys/odd", kind, body);
    let mut all = vec![
        put("application/json", r#"{"value":"1"}"#),
        put(
            "multipart/form-data; boundary=x",
            "--x\r\nContent-Disposition: form-data; name=\"value\"\r\n\r\n1\r\n--x--\r\n",
        ),
        put("text", "value=1"),
        put("text/", "value=1"),
        put("/", "value=1"),
        put("text/plain extra", "value=1"),
        put("Application/X-WWW-Form-URLencoded; Charset=utf-8", "value=1"),
        put("application/x-www-form-urlencoded;", "value=1"),
        put("application/x-www-form-urlencoded; charset", "value=1"),
        put(FORM, "value=%"),
        put(FORM, "value=%f"),
        put(FORM, "value=1;ttl=5"),
        put(FORM, "=&&=1&value"),
        put(FORM, "value=%00%01%7f%ff%fe"),
        put(FORM, "value=%ed%a0%80%f4%90%80%80"),
        put(FORM, "value=a&value=b&prevValue=&prevValue=x"),
        put(FORM, "ttl=18446744073"),
        put(FORM, "ttl=9223372036"),
        put(FORM, "ttl=18446744073709551616"),
        put(FORM, "prevIndex=00000000000000000001"),
        put(FORM, "prevIndex=1e3"),
        put(FORM, &format!("value={}", "v".repeat(3 << 20))),
        put(FORM, &format!("value={}", "v".repeat((10 << 20) + 1))),
    ];
    let deep = format!("/v2/keys/deep{}", "/d".repeat(2000));
    for (method, target) in [
        ("PUT", deep.as_str()),
        ("GET", deep.as_str()),
        ("GET", "/v2/keys/deep?recursive=true"),
        ("DELETE", "/v2/keys/deep?recursive=true"),
        ("PUT", "/v2/keys/%ff%fe"),
        ("GET", "/v2/keys/%00?recursive=true"),
        ("PUT", "/v2/keys/%00/%01"),
        ("GET", "/v2/keys/a%2Fb%2F..%2Fc"),
        ("GET", "/v2/keys/%2e%2e/%2e%2e/0/members"),
        ("GET", "/v2/keys/..%2f..%2f2"),
        ("GET", "/v2/keys?waitIndex=99999999999999999999&wait=true"),
        ("GET", "/v2/keys/odd?wait=true&wait=false&waitIndex=-1"),
        ("GET", "/v2/keys/odd?wait=TRUE&quorum=true"),
        ("DELETE", "/v2/keys/odd?prevIndex=18446744073709551615"),
        ("DELETE", "/v2/keys/odd?prevValue=%zz"),
        ("POST", "/v2/keys/odd/below"),
        ("HEAD", "/v2/keys/none?ttl=x"),
        ("PUT", "/v2/keys/odd?dir=true&value=x"),
        ("GET", "/v2"),
        ("GET", "/v2/"),
        ("GET", "/v2/keysx"),
        ("GET", "/v2/Keys"),
        ("PUT", "/v2/members"),
        ("DELETE", "/v2/members/zz"),
        ("DELETE", "/v2/members/12345678901234567890"),
        ("GET", "/v2/members/x/y"),
        ("GET", "/v2/auth/users/a/b"),
        ("PUT", "/v2/auth/users/a"),
        ("PUT", "/v2/auth/roles/root"),
        ("DELETE", "/v2/auth/users/none"),
        ("PATCH", "/v2/auth/enable"),
        ("POST", "/v2/stats/store"),
        ("POST", "/v2/machines"),
    ] {
        all.push(request(method, target, "", ""));
    }
    for body in ["", "{", "[]", "{}", r#"{"peerURLs":null}"#, r#"{"peerURLs":["x"]}"#, r#"{"peerURLs":["http://a"]}"#] {
        let mut add = request("POST", "/v2/members", "application/json", body);
        // The error texts of the JSON parser differ.
        if !matches!(body, "" | "{" | "[]") {
            all.push(add.clone());
        }
        add.headers.clear();
        all.push(add);
    }
    for body in ["", "{", "{}", r#"{"user":1}"#, r#"{"user":"a"}"#, r#"{"user":"a","password":""}"#] {
        all.push(request("PUT", "/v2/auth/users/a", "", body));
        all.push(request("PUT", "/v2/auth/roles/a", "", &body.replace("user", "role")));
    }
    all.push(request("DELETE", "/v2/auth/roles/a", "", ""));
    all
}
