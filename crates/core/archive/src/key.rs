//! The key that encrypts an archive.

use aws_lc_rs::{aead, hkdf, hmac};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};

const KEY_BYTES: usize = 32;
pub(crate) const ID_BYTES: usize = 8;
pub(crate) const SALT_BYTES: usize = 32;

/// 256 random bits. Objects are encrypted with keys derived from it, one for each object.
#[derive(Clone)]
pub struct Key([u8; KEY_BYTES]);

impl Key {
    pub fn new(random: [u8; KEY_BYTES]) -> Key {
        Key(random)
    }

    /// Reads the content of a key file: 32 bytes in base64, in hex, or as they are.
    pub fn parse(content: &[u8]) -> Result<Key, String> {
        let text = usertext::decode_text(content).unwrap_or_default();
        let text = text.trim().trim_matches(['"', '\'']);
        if text.is_empty() && content.len() != KEY_BYTES && content.trim_ascii().is_empty() {
            return Err("it is empty".to_owned());
        }
        let unpadded = text.trim_end_matches('=');
        // 32 printable characters are a password or half a key, not 32 random bytes.
        let raw =
            (!content.iter().all(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace())).then_some(content);
        [
            HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok(),
            STANDARD_NO_PAD.decode(unpadded).ok(),
            URL_SAFE_NO_PAD.decode(unpadded).ok(),
            raw.map(Vec::from),
        ]
        .into_iter()
        .find_map(|bytes| bytes?.try_into().ok())
        .map(Key)
        .ok_or_else(|| "it is not 32 bytes in base64 or hex; `etcdutl archive keygen` creates a key".to_owned())
    }

    /// The content of a key file.
    pub fn to_text(&self) -> String {
        format!("{}\n", STANDARD.encode(self.0))
    }

    /// Identifies the key in messages without revealing it.
    pub fn name(&self) -> String {
        HEXLOWER.encode(&self.id())
    }

    pub(crate) fn id(&self) -> [u8; ID_BYTES] {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.0), b"quorate archive key id");
        std::array::from_fn(|at| tag.as_ref()[at])
    }

    /// The key of the object with this salt. It encrypts one message only, so a constant nonce is safe.
    pub(crate) fn for_object(&self, salt: &[u8]) -> (aead::LessSafeKey, aead::Nonce) {
        let secret = hkdf::Salt::new(hkdf::HKDF_SHA256, salt).extract(&self.0);
        let derived = secret.expand(&[b"quorate archive object"], &aead::AES_256_GCM).expect("HKDF yields 32 bytes");
        (aead::LessSafeKey::new(derived.into()), aead::Nonce::assume_unique_for_key([0; aead::NONCE_LEN]))
    }
}

impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Key({})", self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_read_however_it_was_saved() {
        let key = Key::new(std::array::from_fn(|at| 250 - at as u8));
        let text = key.to_text();
        let utf16: Vec<u8> = [0xfeff].into_iter().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect();
        for content in [
            text.clone().into_bytes(),
            format!("\u{feff}{} \r\n", text.trim()).into_bytes(),
            format!("\"{}\"", URL_SAFE_NO_PAD.encode(key.0)).into_bytes(),
            HEXLOWER.encode(&key.0).to_uppercase().into_bytes(),
            key.0.to_vec(),
            utf16,
        ] {
            assert_eq!(Key::parse(&content).unwrap().0, key.0, "{content:?}");
        }
    }

    #[test]
    fn passwords_and_short_keys_are_refused() {
        for content in ["hunter2", "0123456789abcdef0123456789abcdef", "AAAAAAAAAAAAAAAAAAAAAA=="] {
            assert!(Key::parse(content.as_bytes()).unwrap_err().contains("not 32 bytes"), "{content}");
        }
        assert_eq!(Key::parse(b" \n").unwrap_err(), "it is empty");
    }
}
