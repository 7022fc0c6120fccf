//! Endpoints as users write them: with or without scheme and host, in quotes, in lists with superfluous commas.

use gotext::{Url, split_url};

/// Splits comma-separated lists into endpoints, without the whitespace and quotes around each.
pub fn split_endpoints(words: &[impl AsRef<str>]) -> Vec<String> {
    words.iter().flat_map(|word| word.as_ref().split(',')).map(trim_quotes).filter(|word| !word.is_empty()).collect()
}

/// Leaves out the invalid endpoints, and reports why each is invalid. If none is valid, all stay, so that their use fails.
pub fn skip_invalid_endpoints(endpoints: &[String], report: impl Fn(&str)) -> Vec<String> {
    if endpoints.iter().all(|endpoint| parse_endpoint(endpoint, false).is_err()) {
        return endpoints.to_vec();
    }
    let is_valid = |endpoint: &&String| parse_endpoint(endpoint, false).inspect_err(|why| report(why)).is_ok();
    endpoints.iter().filter(is_valid).cloned().collect()
}

fn trim_quotes(word: &str) -> String {
    word.trim_matches(|c: char| c.is_whitespace() || matches!(c, '"' | '\'')).to_owned()
}

/// Parses an endpoint. The default scheme is `https` if `is_secured` is set, otherwise `http`; the default host is
/// 127.0.0.1. The path is kept, because a server may be reachable below one.
pub fn parse_endpoint(text: &str, is_secured: bool) -> Result<Url, String> {
    let text = &trim_quotes(text);
    if let Some(socket) = parse_socket(text) {
        return Ok(socket);
    }
    let scheme = if is_secured { "https" } else { "http" };
    // `:2379` is a port, anything else after a leading colon is a URL without a scheme.
    let is_url = text.contains("://") || text.strip_prefix(':').is_some_and(|port| port.parse::<u16>().is_err());
    let parsed = if is_url { split_url(text) } else { split_url(&format!("{scheme}://{text}")) };
    let checked = parsed.and_then(|url| match url.scheme.as_str() {
        "http" | "https" if url.authority.is_empty() => Err("no host".to_owned()),
        "http" | "https" => Ok(url),
        _ => Err("the scheme must be http, https, unix or unixs".to_owned()),
    });
    let mut url = checked.map_err(|why| format!("parse {}: {why}", gotext::quote(text)))?;
    // `0.0.0.0` and `[::]` reach this host, too, but are kept: a certificate may name them, and the server may
    // listen on one address family only.
    if let Some(port) = url.port().filter(|_| url.host().is_empty()) {
        url.authority = format!("127.0.0.1:{port}");
    }
    Ok(url)
}

/// Parses `unix:PATH` and `unix://PATH`; `None` for other schemes.
fn parse_socket(text: &str) -> Option<Url> {
    let (scheme, path) = text.split_once(':')?;
    let scheme = scheme.to_ascii_lowercase();
    let path = path.strip_prefix("//").unwrap_or(path);
    matches!(scheme.as_str(), "unix" | "unixs").then(|| Url { scheme, authority: String::new(), path: path.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> String {
        parse_endpoint(text, false).map_or_else(|why| why, |url| url.to_string())
    }

    #[test]
    fn equivalent_endpoints() {
        for text in [
            "127.0.0.1:2379",
            ":2379",
            "http://:2379",
            "HTTP://127.0.0.1:2379",
            " 127.0.0.1:2379\r\n",
            "'127.0.0.1:2379'",
            "\" http://127.0.0.1:2379\"",
            "http://somebody@127.0.0.1:2379",
        ] {
            assert_eq!(parse(text), "http://127.0.0.1:2379", "{text}");
        }
        assert_eq!(parse("https://h:1/sub"), "https://h:1/sub");
        assert_eq!(parse("h"), "http://h");
        assert_eq!((parse("0.0.0.0:1").as_str(), parse("[::]:1").as_str()), ("http://0.0.0.0:1", "http://[::]:1"));
        assert_eq!(parse_endpoint("[::1]:1", true).unwrap().to_string(), "https://[::1]:1");
    }

    #[test]
    fn unix_sockets() {
        let path = |text: &str| parse_endpoint(text, true).unwrap().socket_path().unwrap();
        assert_eq!((path("unix:///run/x").as_str(), path("unixs:/run/x").as_str()), ("/run/x", "/run/x"));
        assert_eq!((path("unix://m1:0").as_str(), path("unix:m1 0").as_str()), ("m1:0", "m1 0"));
        assert!(parse_endpoint("unixs://x", false).unwrap().is_tls());
    }

    #[test]
    fn errors_name_the_endpoint() {
        assert_eq!(parse("ftp://h:1"), "parse \"ftp://h:1\": the scheme must be http, https, unix or unixs");
        assert_eq!(parse("http://%zz"), "parse \"http://%zz\": invalid URL escape \"%zz\"");
        assert_eq!(parse(""), "parse \"\": no host");
        assert_eq!(parse("::bad"), "parse \"::bad\": missing protocol scheme");
        assert_eq!(parse("a b:1"), "parse \"a b:1\": invalid character \" \" in host name");
    }

    #[test]
    fn lists_with_quotes_and_superfluous_commas() {
        let list = |words: &[&str]| split_endpoints(words).join("|");
        assert_eq!(list(&["a:1", " b:2 ", ""]), "a:1|b:2");
        assert_eq!(list(&["\"a:1,b:2\""]), "a:1|b:2");
        assert_eq!(list(&["'a:1'", "\"b:2\"\r"]), "a:1|b:2");
        assert_eq!(list(&["", " "]), "");
    }
}
