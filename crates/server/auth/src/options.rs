//! Parses `--auth-token`: the kind of token, then options as `name=value`, separated by commas.

use super::jwt::{Jwt, KeyFiles, Method};
use crate::TokenOptionsError::{self, Invalid};
use config::{Config, go_io_text, parse_duration};
use std::sync::Arc;
use std::time::Duration;
use telemetry::logging;

/// The default lifetime of signed tokens, in nanoseconds.
const JWT_TTL_DEFAULT: i64 = 300_000_000_000;
const JWT_OPTIONS: [&str; 4] = ["sign-method", "pub-key", "priv-key", "ttl"];

/// An option and its value.
type Pair<'a> = (&'a str, &'a str);

/// The kind of tokens.
#[derive(Clone, Debug)]
pub enum TokenKind {
    Simple,
    Jwt(Arc<Jwt>),
    /// `--auth-token=`: no tokens. Only certificates identify callers.
    Nothing,
}

/// The configuration of tokens.
#[derive(Clone, Debug)]
pub struct TokenOptions {
    pub kind: TokenKind,
    /// `--auth-token-ttl`
    pub simple_ttl: Duration,
}

impl TokenOptions {
    /// Reads the options from the configuration.
    pub fn of(config: &Config) -> Result<TokenOptions, TokenOptionsError> {
        let kind = TokenKind::parse(&config.auth_token)?;
        Ok(TokenOptions { kind, simple_ttl: Duration::from_secs(config.auth_token_ttl) })
    }
}

impl TokenKind {
    /// Parses the flag. Details of an error go to the log.
    pub fn parse(flag: &str) -> Result<TokenKind, TokenOptionsError> {
        let (kind, options) = split(flag).map_err(|duplicate| {
            let mut fields = vec![("option", flag.into())];
            fields.extend(duplicate.map(|name| ("duplicate-parameter", name.into())));
            logging::error("invalid token option", &fields);
            Invalid
        })?;
        match kind {
            "simple" => Ok(TokenKind::Simple),
            "" => Ok(TokenKind::Nothing),
            "jwt" => {
                let wrong = |why: String| logging::error("problem loading JWT options", &[("error", why.into())]);
                let jwt = jwt(&options, wrong)?;
                let names = options.iter().map(|(name, _)| *name);
                let unknown: Vec<String> =
                    names.filter(|name| !JWT_OPTIONS.contains(name)).map(str::to_owned).collect();
                if !unknown.is_empty() {
                    logging::warn("unknown JWT options", &[("keys", unknown.into())]);
                }
                Ok(TokenKind::Jwt(Arc::new(jwt)))
            }
            other => {
                logging::warn("unknown token type", &[("type", other.into()), ("error", Invalid.to_string().into())]);
                Err(Invalid)
            }
        }
    }

    /// Whether [`TokenKind::parse`] would accept the flag and its key files. It logs nothing.
    pub fn check(flag: &str) -> Result<(), TokenOptionsError> {
        match split(flag).map_err(|_| Invalid)? {
            ("simple" | "", _) => Ok(()),
            ("jwt", options) => jwt(&options, drop).map(drop),
            _ => Err(Invalid),
        }
    }
}

/// Parses the options of signed tokens. `explain` learns why one is invalid.
fn jwt(options: &[Pair<'_>], explain: impl Fn(String)) -> Result<Jwt, TokenOptionsError> {
    let given = |name: &str| options.iter().find(|(known, value)| *known == name && !value.is_empty()).map(|(_, v)| *v);
    let wrong = |why: String| {
        explain(why);
        Invalid
    };
    let ttl = given("ttl").map_or(Ok(JWT_TTL_DEFAULT), parse_duration).map_err(wrong)?;
    let read = |path: &str| {
        std::fs::read(path).map_err(|why| {
            let call = if why.kind() == std::io::ErrorKind::IsADirectory { "read" } else { "open" };
            wrong(format!("{call} {path}: {}", go_io_text(&why)))
        })
    };
    let public = given("pub-key").map_or(Ok(Vec::new()), read)?;
    let private = given("priv-key").map_or(Ok(Vec::new()), read)?;
    let name = given("sign-method").unwrap_or_default();
    if name == "none" {
        return Err(TokenOptionsError::Unsigned);
    }
    let method = Method::find(name).ok_or_else(|| wrong("auth: invalid auth signature method".to_owned()))?;
    Jwt::new(method, &KeyFiles { public, private }, ttl)
}

/// Splits the flag into the kind and its options. If an option occurs twice, the error has its name.
fn split(flag: &str) -> Result<(&str, Vec<Pair<'_>>), Option<&str>> {
    let mut parts = flag.split(',');
    let kind = parts.next().unwrap_or_default();
    let mut options: Vec<Pair<'_>> = Vec::new();
    for part in parts {
        let pair = part.split_once('=').filter(|(_, value)| !value.contains('='));
        let Some((name, value)) = pair else { return Err(None) };
        if options.iter().any(|(known, _)| *known == name) {
            return Err(Some(name));
        }
        options.push((name, value));
    }
    Ok((kind, options))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    const INVALID: &str = "auth: invalid auth options";

    #[test]
    fn kinds_are_parsed_and_invalid_options_refused() {
        assert_matches!(TokenKind::parse("simple"), Ok(TokenKind::Simple));
        assert_matches!(TokenKind::parse("simple,x=y"), Ok(TokenKind::Simple), "options of simple tokens don't count");
        assert_matches!(TokenKind::parse(""), Ok(TokenKind::Nothing));
        for wrong in ["simple,x", "simple,x=y,x=z", "simple,x=y=z", "bogus", "bogus,x", "jwt,x", "jwt", "jwt,x=y"] {
            assert_eq!(TokenKind::parse(wrong).expect_err(wrong).to_string(), INVALID);
        }
    }

    #[test]
    fn signed_tokens_require_a_method_and_matching_keys() {
        let keys = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/keys");
        let parse = |flag: &str| TokenKind::parse(&flag.replace("KEYS", keys));
        for fine in [
            "jwt,sign-method=RS256,pub-key=KEYS/rsa.pub.pem,priv-key=KEYS/rsa.pem,ttl=10m",
            "jwt,sign-method=PS512,pub-key=KEYS/rsa.crt.pem",
            "jwt,priv-key=KEYS/ec521-sec1.pem,sign-method=ES512,unknown=x",
            "jwt,sign-method=HS384,priv-key=KEYS/secret,ttl=",
        ] {
            assert_matches!(parse(fine), Ok(TokenKind::Jwt(_)), "{fine}");
        }
        for (flag, text) in [
            ("jwt,sign-method=none", "unsupported signing method: *jwt.signingMethodNone"),
            ("jwt,sign-method=FOO", INVALID),
            ("jwt,sign-method=RS256", "auth: missing key data"),
            ("jwt,sign-method=HS256,pub-key=KEYS/secret", "auth: missing key data"),
            ("jwt,sign-method=RS256,pub-key=/nope", INVALID),
            ("jwt,sign-method=RS256,pub-key=KEYS", INVALID),
            ("jwt,sign-method=HS256,priv-key=KEYS/secret,ttl=xx", INVALID),
            ("jwt,sign-method=RS256,priv-key=KEYS/secret", "invalid key: Key must be a PEM encoded PKCS1 or PKCS8 key"),
        ] {
            assert_eq!(parse(flag).expect_err(flag).to_string(), text, "{flag}");
        }
        let shown = format!("{:?}", parse("jwt,sign-method=HS256,priv-key=KEYS/secret"));
        assert_eq!(shown, "Ok(Jwt(Jwt { method: Hs256, .. }))", "no key");
    }

    #[test]
    fn the_check_at_the_start_fails_with_etcds_error() {
        let check = |flag: &str| match config::load(&[flag.to_owned()], &[], &mut config::NoFiles).1 {
            Ok(config::Loaded::Run(config, _)) => {
                TokenOptions::of(&config).map(drop).map_err(|error| error.to_string())
            }
            other => panic!("{other:?}"),
        };
        assert_eq!(check("--auth-token=bogus"), Err("auth: invalid auth options".to_owned()));
        assert_eq!(check("--auth-token=jwt"), Err("auth: invalid auth options".to_owned()));
        assert_eq!(check("--auth-token=simple,x=y"), Ok(()));
    }
}
