//! Redacts settings for the log and `/debug/vars`: removes passwords, and the users in URLs.

use super::table::{FLAGS, Row};

/// Replaces a secret.
const HIDDEN: &str = "(not shown)";

/// Redacts the arguments of a command line.
pub fn redacted_args(args: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut is_secret = false;
    let show = |arg: String| {
        if std::mem::take(&mut is_secret) {
            return HIDDEN.to_owned();
        }
        let name = arg.split('=').next().filter(|name| name.starts_with('-')).unwrap_or_default();
        let secret = FLAGS.iter().any(|flag| flag.is_secret() && flag.name == name.trim_start_matches('-'));
        match &arg[name.len()..] {
            "" => {
                is_secret = secret;
                arg
            }
            _ if secret => format!("{name}={HIDDEN}"),
            value => format!("{name}{}", without_users(value)),
        }
    };
    args.into_iter().map(show).collect()
}

/// Redacts the value of `flag`.
pub fn redacted_value(flag: &Row, value: &str) -> String {
    if flag.is_secret() { HIDDEN.to_owned() } else { without_users(value) }
}

/// Redacts a variable that is not used. Its name can't tell whether it has a secret, so the value is never shown.
pub fn redacted_variable(name: &str, value: &str) -> String {
    format!("{name}={}", if value.is_empty() { "" } else { HIDDEN })
}

/// Removes users and passwords from the URLs in a text.
fn without_users(text: &str) -> String {
    let parts = text.split_inclusive(['/', ',']).map(|part| match part.rsplit_once('@') {
        Some((user, host)) if user.contains(':') => format!("...@{host}"),
        _ => part.to_owned(),
    });
    parts.collect()
}

#[cfg(test)]
mod tests {
    use super::{redacted_args, redacted_variable};

    fn shown<const N: usize>(args: [&str; N]) -> Vec<String> {
        redacted_args(args.map(str::to_owned))
    }

    #[test]
    fn users_in_urls_are_redacted() {
        for (arg, expected) in [
            ("--discovery-proxy=http://ann:p=w@d@host:80/x", "--discovery-proxy=http://...@host:80/x"),
            ("ann:pw@host", "...@host"),
            ("--a=http://u:p@h,b=http://u:q@i", "--a=http://...@h,b=http://...@i"),
            ("--data-dir=/srv/a@b", "--data-dir=/srv/a@b"),
            ("--name=m1", "--name=m1"),
            ("--name", "--name"),
            ("", ""),
        ] {
            assert_eq!(shown([arg]), [expected]);
        }
    }

    #[test]
    fn secret_flags_and_variables_are_redacted() {
        let args = ["etcd", "--discovery-password", "a=b", "-discovery-user=u:p", "--name", "discovery-password", "x"];
        let expected = [
            "etcd",
            "--discovery-password",
            "(not shown)",
            "-discovery-user=(not shown)",
            "--name",
            "discovery-password",
            "x",
        ];
        assert_eq!(shown(args), expected);
        assert_eq!(redacted_variable("ETCD_ROOT_PASSWORD", "a"), "ETCD_ROOT_PASSWORD=(not shown)");
        assert_eq!(redacted_variable("ETCD_NOPE", "1"), "ETCD_NOPE=(not shown)");
        assert_eq!(redacted_variable("ETCD_NOPE", ""), "ETCD_NOPE=");
    }
}
