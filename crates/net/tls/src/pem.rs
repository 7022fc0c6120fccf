//! A tolerant PEM parser. It accepts comments, indentation, all line endings, the encodings of common editors and
//! shells, and blocks that are not separated by a line break.

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

use crate::certificate::der;

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// A PEM block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    /// For example `CERTIFICATE`.
    pub label: String,
    /// Whether a passphrase is needed to read it.
    pub encrypted: bool,
    pub der: Vec<u8>,
}

impl Block {
    /// Whether it contains a certificate. In blocks of `openssl x509 -trustout`, trust settings follow it.
    pub fn is_certificate(&self) -> bool {
        ["CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE"].contains(&self.label.as_str())
    }

    pub fn is_key(&self) -> bool {
        self.label == "PRIVATE KEY" || self.label.ends_with(" PRIVATE KEY")
    }
}

/// A block whose `END` has another label, or whose content is not base64.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a PEM block is damaged")]
pub struct DamagedBlock;

/// All complete blocks of a file. Like Go, this skips the damaged ones.
pub fn blocks(file: &[u8]) -> Vec<Block> {
    parse(file).into_iter().flatten().collect()
}

/// All complete blocks of a file, and an error in place of each damaged one.
pub fn parse(file: &[u8]) -> Vec<Result<Block, DamagedBlock>> {
    let text = usertext::decode_text_lossy(file);
    let (mut rest, mut found) = (&*text, Vec::new());
    // An `END` belongs to the last `BEGIN` before it. Earlier ones have no `END`.
    while let Some((before, after)) = rest.split_once(END) {
        rest = after;
        let Some((_, block)) = before.rsplit_once(BEGIN) else { continue };
        found.push(parse_block(block, after).ok_or(DamagedBlock));
    }
    found
}

/// Parses the text between `BEGIN` and `END`. The text after `END` must repeat the label.
fn parse_block(block: &str, after_end: &str) -> Option<Block> {
    let (label, body) = block.split_once(DASHES)?;
    after_end.strip_prefix(label)?.strip_prefix(DASHES)?;
    let is_header = |line: &&str| line.contains(':') || line.trim().is_empty();
    let headers = body.lines().take_while(is_header);
    let encrypted = label == "ENCRYPTED PRIVATE KEY" || headers.clone().any(|line| line.contains("ENCRYPTED"));
    let data: String = body.lines().skip(headers.count()).flat_map(str::split_whitespace).collect();
    let der = BASE64.decode(data).ok()?;
    Some(Block { label: label.to_owned(), encrypted, der: as_first_version(&der).unwrap_or(der) })
}

/// Rewrites a key in the second version of PKCS #8, which adds the public key. Java writes it and Go reads it, but AWS-LC
/// doesn't. Returns `None` for all other content.
fn as_first_version(encoded: &[u8]) -> Option<Vec<u8>> {
    const FIRST: [u8; 3] = [2, 1, 0];
    const SECOND: [u8; 3] = [2, 1, 1];
    let fields = der::sequence(encoded)?.0.strip_prefix(&SECOND)?;
    let (_algorithm, after_algorithm) = der::sequence(fields)?;
    let (_, _private_key, additions) = der::element(after_algorithm)?;
    Some(der::encode_sequence(&[&FIRST, &fields[..fields.len() - additions.len()]].concat()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: &str = "-----BEGIN CERTIFICATE-----\nAQID\nBA==\n-----END CERTIFICATE-----\n";

    #[test]
    fn keys_in_the_second_version_of_pkcs8_are_read_like_the_first() {
        for algorithm in [&rcgen::PKCS_ECDSA_P256_SHA256, &rcgen::PKCS_ECDSA_P521_SHA512] {
            let key = rcgen::KeyPair::generate_for(algorithm).unwrap();
            let first = key.serialize_der();
            let fields = &der::sequence(&first).unwrap().0[3..];
            let second = der::encode_sequence(&[&[2, 1, 1], fields, &[0x81, 2, 0, 4]].concat());
            for encoded in [&first, &second] {
                let file =
                    format!("{BEGIN}PRIVATE KEY{DASHES}\n{}\n{END}PRIVATE KEY{DASHES}\n", BASE64.encode(encoded));
                assert_eq!(blocks(file.as_bytes())[0].der, first);
            }
        }
    }

    fn labels_and_contents(file: &[u8]) -> Vec<(String, Vec<u8>)> {
        blocks(file).into_iter().map(|block| (block.label, block.der)).collect()
    }

    #[test]
    fn blocks_are_found_in_all_encodings() {
        let one = vec![("CERTIFICATE".to_owned(), vec![1, 2, 3, 4])];
        let utf16 = |order: fn(u16) -> [u8; 2]| format!("\u{feff}{ONE}").encode_utf16().flat_map(order).collect();
        let forms: Vec<Vec<u8>> = vec![
            ONE.into(),
            ONE.trim_end().into(),
            ONE.replace('\n', "\r\n").into(),
            ONE.replace('\n', "\r").into(),
            ONE.replace('\n', "  \n  ").into(),
            ONE.replace("==", "").into(),
            format!("\u{feff}{ONE}").into(),
            [b"subject=/CN=M\xfcller\n: 1\n", ONE.as_bytes(), b"and more\n"].concat(),
            format!("-----BEGIN CERTIFICATE-----\nAAAA\n{ONE}").into(),
            format!("{ONE}-----BEGIN CERTIFICATE-----\nAAAA\n").into(),
            format!("-----END CERTIFICATE-----\n{ONE}").into(),
            format!("-----BEGIN X-----\nA?B\n-----END X-----\n{ONE}").into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ];
        for form in forms {
            assert_eq!(labels_and_contents(&form), one, "{:?}", String::from_utf8_lossy(&form));
        }
        let joined = [ONE.trim_end(), ONE].concat();
        assert_eq!(labels_and_contents(joined.as_bytes()).len(), 2);
        for none in ["", "AQID", "-----BEGIN CERTIFICATE-----\nAQID\n-----END KEY-----\n", "-----END CERTIFICATE-----"]
        {
            assert_eq!(labels_and_contents(none.as_bytes()), [], "{none}");
        }
    }

    #[test]
    fn damaged_blocks_are_reported() {
        let file = [&ONE.replace("AQID", "A?ID"), ONE, &ONE.replace("END CERTIFICATE", "END KEY")].concat();
        assert_eq!(Vec::from_iter(parse(file.as_bytes()).iter().map(Result::is_ok)), [false, true, false]);
    }

    #[test]
    fn encrypted_keys_are_recognized() {
        let block = |label: &str, headers: &str| {
            blocks(format!("-----BEGIN {label}-----\n{headers}AQID\n-----END {label}-----\n").as_bytes()).remove(0)
        };
        let headers = "Proc-Type: 4,ENCRYPTED\r\nDEK-Info: AES-256-CBC,00\r\n\r\n";
        for (label, headers, encrypted) in [
            ("PRIVATE KEY", "", false),
            ("ENCRYPTED PRIVATE KEY", "", true),
            ("RSA PRIVATE KEY", headers, true),
            ("EC PRIVATE KEY", "Comment: mine\n\n", false),
        ] {
            let block = block(label, headers);
            assert_eq!(
                (block.is_key(), block.encrypted, block.der),
                (true, encrypted, vec![1, 2, 3]),
                "{label} {headers}"
            );
        }
    }
}
