//! Refuses a secret that is given in place of the path of its file, which secret stores often do. This check runs
//! before anything else, because many messages and log lines quote paths.

use std::path::Path;

use crate::io_error_reason;

/// The length of 32 bytes in base64, which is the shortest key that is generated.
const KEY_CHARS_MIN: usize = 43;
const EXTENSIONS: [&str; 9] = ["key", "pem", "crt", "txt", "json", "pub", "conf", "yml", "yaml"];

/// What a file holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Secret {
    /// A key, which can be distinguished from a path by its form.
    Key,
    /// A password, which can be any text.
    Password,
}

/// Checks the arguments of this process, and its variables that begin with `prefix`.
pub fn check_process(prefix: &str) -> Result<(), String> {
    let args: Vec<String> = std::env::args_os().skip(1).map(|arg| arg.to_string_lossy().into_owned()).collect();
    check_arguments(&args)?;
    for (name, value) in std::env::vars_os() {
        let name = name.to_string_lossy();
        if let Some(flag) = name.strip_prefix(prefix) {
            let flag = flag.to_ascii_lowercase().replace('_', "-");
            check_setting(&name, &flag, usertext::trim_env_value(&value.to_string_lossy()))?;
        }
    }
    Ok(())
}

/// Checks the arguments of a command line.
pub fn check_arguments(args: &[String]) -> Result<(), String> {
    for (position, arg) in args.iter().enumerate().take_while(|(_, arg)| *arg != "--") {
        let next = args.get(position + 1).map_or("", String::as_str);
        let (name, value) = arg.split_once('=').unwrap_or((arg, next));
        if name.starts_with('-') {
            check_setting(name, name.trim_start_matches('-'), value)?;
        }
    }
    Ok(())
}

/// Checks the value of a flag if that takes the path of a secret. The error calls it `name`.
pub fn check_setting(name: &str, flag: &str, value: &str) -> Result<(), String> {
    let unprefixed = flag.trim_start_matches("dest-").trim_start_matches("discovery-");
    if flag == "auth-token" {
        if value.contains("-----BEGIN") {
            return Err(format!("{name} takes the paths of key files; the value is not shown, since it has a key"));
        }
        let mut paths = value.split(',').filter_map(|option| option.strip_prefix("priv-key="));
        // An HMAC key can be any text, like a password.
        paths.try_for_each(|path| check_path(&format!("priv-key in {name}"), path.as_ref(), Secret::Password))
    } else if flag.ends_with("key-command") && !value.trim().contains(char::is_whitespace) {
        let refusal = |_| format!("{name} takes a command; the value is not shown, since it may be the key itself");
        check_path(name, value.as_ref(), Secret::Key).map_err(refusal)
    } else if flag.ends_with("password-file") {
        check_path(name, value.as_ref(), Secret::Password)
    } else if flag.ends_with("-file") || ["key", "cert", "cacert"].contains(&unprefixed) {
        check_path(name, value.as_ref(), Secret::Key)
    } else {
        Ok(())
    }
}

/// Fails, without quoting the value, if there is no such file and the value may be the secret itself.
pub fn check_path(name: &str, path: &Path, secret: Secret) -> Result<(), String> {
    let Err(error) = path.symlink_metadata() else { return Ok(()) };
    let text = path.to_string_lossy();
    let may_be_secret = has_form_of_key(&text) || (secret == Secret::Password && !text.is_empty());
    if !may_be_secret || has_form_of_path(path) {
        return Ok(());
    }
    let reason = if error.kind() == std::io::ErrorKind::PermissionDenied {
        io_error_reason(&error)
    } else {
        "no such file or directory".to_owned()
    };
    Err(format!("{name} takes the path of a file: {reason}; the value is not shown, since it may be the secret itself"))
}

fn has_form_of_key(text: &str) -> bool {
    let text = text.trim().trim_matches(['"', '\'']);
    let is_document = text.contains("-----BEGIN") || text.contains('\n') || text.starts_with('{');
    let is_encoded = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=-_.".contains(&byte));
    is_document || (is_encoded && text.len() >= KEY_CHARS_MIN)
}

/// Whether the value looks like a mistyped path, which an error may quote.
fn has_form_of_path(path: &Path) -> bool {
    let is_named_folder = |folder: &Path| folder.parent().is_some() && folder.is_dir();
    let has_extension = path.extension().is_some_and(|extension| EXTENSIONS.iter().any(|known| extension == *known));
    !path.to_string_lossy().contains('\n') && (has_extension || path.ancestors().skip(1).any(is_named_folder))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_refused(args: &[&str]) -> bool {
        let outcome = check_arguments(&args.iter().map(|arg| (*arg).to_owned()).collect::<Vec<_>>());
        assert!(!format!("{outcome:?}").contains("s3cret"), "{outcome:?}");
        outcome.is_err()
    }

    #[test]
    fn secrets_are_refused_in_each_spelling() {
        let pem = "-----BEGIN PRIVATE KEY-----\ns3cret/AB\n-----END PRIVATE KEY-----\n";
        let base64 = "/s3cret+AAAAAAAAAAAAAAAAAAAA/AAAAAAAAAAAAAA=";
        for key in [pem, &pem.replace('\n', " "), base64, &"s3cret00".repeat(8), r#"{"private_key": "s3cret"}"#] {
            for flag in ["--key", "-key-file", "--dest-key", "--archive-key-file", "--cacert"] {
                assert!(is_refused(&[flag, key]) && is_refused(&["get", &format!("{flag}={key}")]), "{flag} {key}");
            }
        }
        assert!(is_refused(&["--root-password-file=s3cret"]) && is_refused(&["--archive-key-command", base64]));
        assert!(is_refused(&["--auth-token", &format!("jwt,privkey={pem}")]));
        assert!(is_refused(&["--auth-token", "jwt,priv-key=s3cret,sign-method=HS256"]));
    }

    #[test]
    fn paths_and_other_values_pass() {
        let long = "a".repeat(50);
        for args in [
            &["--key", "missing"][..],
            &["--key-file", &format!("/etc/{long}")],
            &["--key-file", &format!("/{long}/{long}.key")],
            &["--password-file", "/etc/missing"],
            &["--password-file", "missing.txt"],
            &["--password-file", "Cargo.toml"],
            &["--password-file="],
            &["--key-command", "{ vault read key\n}"],
            &["--from-key", &long],
            &["put", "key", &long],
            &["put", "--", "--key", &long],
        ] {
            assert!(!is_refused(args), "{args:?}");
        }
    }
}
