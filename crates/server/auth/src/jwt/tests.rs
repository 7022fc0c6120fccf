//! Every method with every key format, tokens that etcd's own library has signed, and invalid tokens.

use super::*;
use std::fs;
use std::path::Path;

/// A test key. `golang-jwt.txt` holds a token for the user ann at revision 7 for each method, signed with these keys.
fn file(name: &str) -> Vec<u8> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/keys").join(name);
    fs::read(&path).unwrap_or_else(|failure| panic!("{}: {failure}", path.display()))
}

fn files(public: &str, private: &str) -> KeyFiles {
    let read = |name: &str| if name.is_empty() { Vec::new() } else { file(name) };
    KeyFiles { public: read(public), private: read(private) }
}

/// The files with private and with public keys for a method, in all formats.
fn forms(method: Method) -> (&'static [&'static str], &'static [&'static str]) {
    use Method as M;
    match method {
        M::Rs256 | M::Rs384 | M::Rs512 | M::Ps256 | M::Ps384 | M::Ps512 => {
            (&["rsa.pem", "rsa-pkcs1.pem"], &["rsa.pub.pem", "rsa-pkcs1.pub.pem", "rsa.crt.pem"])
        }
        M::Es256 => (&["ec256.pem", "ec256-sec1.pem"], &["ec256.pub.pem", "ec256.crt.pem"]),
        M::Es384 => (&["ec384.pem", "ec384-sec1.pem"], &["ec384.pub.pem"]),
        M::Es512 => (&["ec521.pem", "ec521-sec1.pem"], &["ec521.pub.pem"]),
        M::EdDsa => (&["ed.pem"], &["ed.pub.pem"]),
        M::Hs256 | M::Hs384 | M::Hs512 => (&["secret"], &[]),
    }
}

const HOUR: i64 = 3_600_000_000_000;

fn with(method: Method, public: &str, private: &str) -> Jwt {
    Jwt::new(method, &files(public, private), HOUR).unwrap_or_else(|why| panic!("{method:?} {public} {private}: {why}"))
}

fn simplest(method: Method) -> Jwt {
    with(method, "", forms(method).0[0])
}

#[test]
fn every_method_works_with_every_key_format() {
    for method in Method::ALL {
        let (private, public) = forms(method);
        for signer in private {
            let jwt = with(method, "", signer);
            let token = jwt.sign("ann", 7).expect("signed");
            let claims = jwt.read(&token).expect("its own");
            assert_eq!((&*claims.user, claims.revision), ("ann", 7));
            for public in public {
                let token = with(method, public, signer).sign("bob", 8).expect("signed");
                let reader = with(method, public, "");
                assert_eq!(reader.read(&token).map(|claims| claims.revision), Ok(8), "{method:?} {signer} {public}");
                assert_eq!(reader.sign("bob", 8), Err(ClientError::VerifyOnlyKey));
            }
        }
    }
}

#[test]
fn tokens_signed_by_etcds_library_are_accepted() {
    let text = String::from_utf8(file("golang-jwt.txt")).expect("text");
    let mut methods = 0;
    for (name, token) in text.lines().filter_map(|line| line.split_once(' ')) {
        let method = Method::find(name).expect("a method");
        let claims = simplest(method).read(token).unwrap_or_else(|why| panic!("{name}: {why}"));
        assert_eq!((&*claims.user, claims.revision, claims.expires), ("ann", 7, None));
        methods += 1;
    }
    assert_eq!(methods, Method::ALL.len());
}

#[test]
fn tokens_with_a_wrong_method_key_or_signature_are_refused() {
    for method in Method::ALL {
        let jwt = simplest(method);
        let token = jwt.sign("ann", 7).expect("signed");
        for other in Method::ALL.into_iter().filter(|other| *other != method) {
            assert_eq!(simplest(other).read(&token), Err(TokenError::Method), "{method:?} {other:?}");
        }
        let (signed, signature) = token.rsplit_once('.').expect("three parts");
        let mut bytes = URL_SAFE_NO_PAD.decode(signature).expect("base64");
        bytes[0] ^= 1;
        let broken = format!("{signed}.{}", URL_SAFE_NO_PAD.encode(&bytes));
        assert_eq!(jwt.read(&broken), Err(TokenError::Signature), "{method:?}");
        assert_eq!(jwt.read(&format!("{signed}.")), Err(TokenError::Signature), "{method:?}");
        let (header, claims) = signed.split_once('.').expect("two parts");
        let root = encode(&json!({ "username": "root", "revision": 7 }));
        assert_eq!(jwt.read(&format!("{header}.{root}.{signature}")), Err(TokenError::Signature));
        for alg in ["none", "None", "NONE", "", "HS256 "] {
            let header = encode(&json!({ "alg": alg, "typ": "JWT" }));
            for signature in ["", signature] {
                let none = format!("{header}.{claims}.{signature}");
                assert_eq!(jwt.read(&none), Err(TokenError::Method), "{method:?} {alg:?}");
            }
        }
    }
    // The public key, which everybody has, as the secret of a symmetric method.
    let public = file("rsa.pub.pem");
    let forger = Jwt::new(Method::Hs256, &KeyFiles { public: vec![], private: public }, HOUR).expect("a forger");
    let forged = forger.sign("root", 7).expect("signed");
    assert_eq!(simplest(Method::Rs256).read(&forged), Err(TokenError::Method));
    let other = Jwt::new(Method::Hs256, &KeyFiles { public: vec![], private: b"other".to_vec() }, HOUR).expect("a key");
    let token = other.sign("ann", 7).expect("signed");
    assert_eq!(simplest(Method::Hs256).read(&token), Err(TokenError::Signature));
}

fn signed(jwt: &Jwt, claims: &Value) -> String {
    let signed = format!("{}.{}", encode(&json!({ "alg": jwt.method.name(), "typ": "JWT" })), encode(claims));
    let signature = jwt.signer.as_ref().and_then(|signer| signer.sign(signed.as_bytes())).expect("signed");
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
}

#[test]
fn tokens_with_missing_or_invalid_claims_are_refused() {
    let jwt = simplest(Method::Hs256);
    let soon = now() + 60.0;
    for (claims, wrong) in [
        (json!({ "username": "ann", "revision": 7 }), None),
        (json!({ "username": "ann", "revision": 7.0, "exp": soon, "nbf": 1, "extra": {} }), None),
        (json!({ "username": "ann", "revision": 7, "exp": 0 }), None),
        (json!({ "revision": 7, "exp": soon }), Some(TokenError::NoUser)),
        (json!({ "username": 5, "revision": 7 }), Some(TokenError::NoUser)),
        (json!({ "username": "ann", "exp": soon }), Some(TokenError::NoRevision)),
        (json!({ "username": "ann", "revision": "7" }), Some(TokenError::NoRevision)),
        (json!({ "username": "ann", "revision": -1 }), Some(TokenError::NoRevision)),
        (json!({ "username": "ann", "revision": 7, "exp": "never" }), Some(TokenError::InvalidTime)),
        (json!({ "username": "ann", "revision": 7, "exp": 1 }), Some(TokenError::Expired)),
        (json!({ "username": "ann", "revision": 7, "exp": -1 }), Some(TokenError::Expired)),
        (json!({ "username": "ann", "revision": 7, "nbf": soon }), Some(TokenError::NotYetValid)),
        (json!(["ann"]), Some(TokenError::Malformed)),
    ] {
        let token = signed(&jwt, &claims);
        // The second time it is cached.
        for _ in 0..2 {
            assert_eq!(jwt.read(&token).err(), wrong, "{claims}");
        }
    }
    for malformed in ["", ".", "..", "...", "a.b", "a.b.c.d", "a.b.c", "\u{fffd}.x.y"] {
        assert!(jwt.read(malformed).is_err(), "{malformed}");
    }
}

#[test]
fn a_lifetime_that_is_not_positive_creates_expired_tokens() {
    for ttl in [0, -HOUR] {
        let jwt = Jwt::new(Method::Hs256, &files("", "secret"), ttl).expect("a key");
        assert_eq!(jwt.read(&jwt.sign("ann", 1).expect("signed")), Err(TokenError::Expired));
    }
}

#[test]
fn the_token_cache_is_bounded() {
    let jwt = simplest(Method::Hs256);
    for revision in 0..CACHED_MAX as u64 + 10 {
        jwt.read(&jwt.sign("ann", revision).expect("signed")).expect("its own");
        assert!(jwt.cached.read().len() <= CACHED_MAX);
    }
}

#[test]
fn invalid_keys_are_refused_with_etcds_texts() {
    let error = |method, public: &str, private: &str| {
        Jwt::new(method, &files(public, private), HOUR).err().map(|error| error.to_string())
    };
    let no_pem = Some("invalid key: Key must be a PEM encoded PKCS1 or PKCS8 key".to_owned());
    for method in Method::ALL {
        assert_eq!(error(method, "", ""), Some("auth: missing key data".to_owned()), "{method:?}");
    }
    assert_eq!(error(Method::Hs256, "secret", ""), Some("auth: missing key data".to_owned()));
    assert_eq!(error(Method::Rs256, "secret", ""), no_pem);
    assert_eq!(error(Method::EdDsa, "", "secret"), no_pem);
    for (method, public, private, text) in [
        (Method::Rs256, "ec256.pub.pem", "", "key is not a valid RSA public key"),
        (Method::Ps384, "", "ec256.pem", "key is not a valid RSA private key"),
        (Method::Es256, "", "ec384.pem", "key is not a valid ECDSA private key"),
        (Method::Es384, "ec256.pub.pem", "", "key is not a valid ECDSA public key"),
        (Method::Es512, "ec256.pub.pem", "", "key is not a valid ECDSA public key"),
        (Method::Es256, "", "rsa.pem", "key is not a valid ECDSA private key"),
        (Method::EdDsa, "rsa.pub.pem", "", "key is not a valid Ed25519 public key"),
        (Method::EdDsa, "", "ec256.pem", "key is not a valid Ed25519 private key"),
        (Method::Es256, "ec384.pub.pem", "ec256.pem", "key is not a valid ECDSA public key"),
    ] {
        assert_eq!(error(method, public, private).as_deref(), Some(text), "{method:?} {public} {private}");
    }
    let mut other = files("rsa.pub.pem", "rsa.pem");
    other.public = String::from_utf8(other.public).expect("text").replace("IDAQAB", "IDAQAD").into_bytes();
    let mismatch = "auth: public and private keys don't match";
    assert_eq!(Jwt::new(Method::Rs256, &other, HOUR).unwrap_err().to_string(), mismatch);
}
