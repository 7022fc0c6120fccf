//! Splits input lines of `txn` and `watch -i` into words.

use gotext::unquote_prefix;

/// Words are separated by whitespace. Single quotes enclose literal text, double quotes text with Go's escapes. Both
/// only count at the beginning of a word, and must then enclose all of it.
pub fn words(line: &str) -> Result<Vec<Vec<u8>>, &'static str> {
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while !rest.is_empty() {
        let (word, after) = if let Some(quoted) = rest.strip_prefix('\'') {
            let (word, after) = quoted.split_once('\'').ok_or("a quote is not closed")?;
            (word.as_bytes().to_vec(), after)
        } else if rest.starts_with('"') {
            unquote_prefix(rest).ok_or("a quote is not closed, or has an invalid escape")?
        } else {
            let (word, after) = rest.split_at(rest.find(char::is_whitespace).unwrap_or(rest.len()));
            (word.as_bytes().to_vec(), after)
        };
        if after.starts_with(|next: char| !next.is_whitespace()) {
            return Err("a space must follow a closing quote");
        }
        words.push(word);
        rest = after.trim_start();
    }
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_with_quotes() {
        let shown = |line| -> Vec<String> {
            words(line).unwrap().into_iter().map(|word| String::from_utf8_lossy(&word).into_owned()).collect()
        };
        assert_eq!(shown(r#"put q1 "a b\tc""#), ["put", "q1", "a b\tc"]);
        assert_eq!(shown(r"put q2 'single \quoted'  x"), ["put", "q2", r"single \quoted", "x"]);
        assert_eq!(shown(r#"put k "" ''"#), ["put", "k", "", ""]);
        assert_eq!(shown("get a=\"b c\""), ["get", "a=\"b", "c\""]);
        assert_eq!(shown(""), Vec::<String>::new());
        assert_eq!(words(r#""\xff""#).unwrap(), [b"\xff"]);
    }
}
