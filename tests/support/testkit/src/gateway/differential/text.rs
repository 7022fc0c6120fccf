//! JSON text of requests, in different but equivalent forms.

use rand::RngExt;
use rand::rngs::SmallRng;

/// A field: its name, its alternative name, and its value.
pub type Field = (&'static str, &'static str, String);

/// An object, sometimes with spaces, unknown fields, nulls, or in another order.
pub fn object(random: &mut SmallRng, mut fields: Vec<Field>) -> String {
    if random.random_bool(0.1) {
        fields.push(("no_such_field", "noSuchField", "{\"a\":[1,{\"b\":null},\"}\"]}".to_owned()));
    }
    if random.random_bool(0.05) {
        fields.push(("nothing", "nothing", "null".to_owned()));
    }
    for at in (1..fields.len()).rev() {
        fields.swap(at, random.random_range(0..=at));
    }
    let blank = if random.random_bool(0.1) { " \n\t" } else { "" };
    let members: Vec<String> = fields
        .iter()
        .map(|(name, camel, value)| {
            let name = if random.random_bool(0.3) { camel } else { name };
            format!("{blank}\"{name}\"{blank}:{blank}{value}")
        })
        .collect();
    format!("{{{}{blank}}}", members.join(","))
}

pub fn list(elements: &[String]) -> String {
    format!("[{}]", elements.join(","))
}

/// A number, with or without quotes.
pub fn number(random: &mut SmallRng, value: i64) -> String {
    if random.random_bool(0.5) { format!("\"{value}\"") } else { value.to_string() }
}

/// Bytes in base64 with padding.
pub fn bytes(bytes: &[u8]) -> String {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = "\"".to_owned();
    for part in bytes.chunks(3) {
        let word = part.iter().fold(0u32, |word, byte| word << 8 | u32::from(*byte)) << (8 * (3 - part.len()));
        for at in 0..4 {
            let letter = LETTERS[(word >> (18 - 6 * at)) as usize & 63];
            text.push(if at <= part.len() { letter.into() } else { '=' });
        }
    }
    text + "\""
}

/// A random element.
pub fn pick<T: Copy>(random: &mut SmallRng, among: &[T]) -> T {
    among[random.random_range(0..among.len())]
}
