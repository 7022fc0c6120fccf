//! Reads settings from `ETCD_*` variables.
//!
//! If a flag and its variable are both set, the flag takes precedence, as in etcd 3.2 and 3.3. Later releases refuse to
//! start, so every configuration that they accept has the same meaning here.

use super::wrappers::WrapperVariables;
use crate::flags;
use crate::flags::redact::{redacted_value, redacted_variable};
use crate::flags::renamed_flags;
use crate::flags::settings::Settings;
use crate::flags::table::FLAGS;
use crate::load::{Failure, Notice, Severity};
use crate::number;

const PREFIX: &str = "ETCD_";
/// These have a meaning on the command line only.
const SPECIAL: [&str; 1] = ["ETCD_VERSION"];

/// Applies the variables of all flags that the command line did not set, and reports the other ones.
pub fn apply(
    variables: &[(String, String)],
    wrappers: WrapperVariables,
    settings: &mut Settings,
    notices: &mut Vec<Notice>,
) -> Result<(), Failure> {
    let compat = compat_version(variables, settings);
    let mut known = Vec::new();
    let mut last_error = None;
    let mut indexes: Vec<usize> = (0..FLAGS.len()).collect();
    indexes.sort_by_key(|index| FLAGS[*index].name);
    for index in indexes {
        let flag = &FLAGS[index];
        let name = flag.variable();
        if renamed_flags::is_unknown(flag.name, &compat) {
            continue;
        }
        let Some((_, given)) = variables.iter().find(|(key, _)| *key == name) else { continue };
        if renamed_flags::is_removed(index, &compat)
            && Settings::defaults().set(index, usertext::trim_env_value(given)).is_err()
        {
            continue;
        }
        // The quotes may belong to a password.
        let value = if index == flags::DISCOVERY_PASSWORD.index { given } else { usertext::trim_env_value(given) };
        if value != given {
            let text = "environment variable has quotes or a carriage return around its value, which are left out";
            notices.push(Notice::new(Severity::Warn, text).with("variable-name", &name));
        }
        if value.is_empty() {
            // An empty variable has no effect. Without its flag, it is reported as unknown, as in etcd.
            if settings.given_at(index).is_some() {
                notices.push(Notice::new(Severity::Info, shadowed_text(&name)));
                known.push(name);
            }
            continue;
        }
        notices.push(if SPECIAL.contains(&name.as_str()) {
            let special = Notice::new(Severity::Warn, "cannot set special environment variable");
            special.with("key", &name).with("value", value)
        } else if let Some(need) = wrappers.unmet_need(index) {
            let ignored = Notice::new(Severity::Warn, "ignored environment variable, which makes no complete setting");
            ignored.with("environment-variable", &redacted_variable(&name, value)).with("needs", need)
        } else if settings.given_at(index).is_some() {
            shadowed(index, &name, value, settings)
        } else {
            // If several values are invalid, the last error is reported.
            if let Err(why) = settings.set(index, value) {
                last_error = Some(format!("invalid value {} for {name}: {why}", number::quote(value)));
            }
            let used = Notice::new(Severity::Info, "recognized and used environment variable");
            used.with("variable-name", &name).with("variable-value", &redacted_value(flag, value))
        });
        known.push(name);
    }
    report_unknown(variables, &known, notices);
    last_error.map_or(Ok(()), |why| Err(Failure::verify(why)))
}

/// The release that decides which names are known.
fn compat_version(variables: &[(String, String)], settings: &Settings) -> String {
    compat_variable(variables)
        .filter(|_| !settings.is_given(flags::COMPAT_VERSION))
        .unwrap_or(settings.get(flags::COMPAT_VERSION))
        .to_owned()
}

/// The value of `ETCD_COMPAT_VERSION`, unless it is empty.
pub fn compat_variable(variables: &[(String, String)]) -> Option<&str> {
    let given = variables.iter().find(|(name, _)| name == "ETCD_COMPAT_VERSION");
    given.map(|(_, value)| usertext::trim_env_value(value)).filter(|value| !value.is_empty())
}

fn shadowed_text(name: &str) -> String {
    format!("recognized environment variable {name}, but unused: shadowed by corresponding flag")
}

/// A variable whose flag is set too. It deserves a warning only if the two differ.
fn shadowed(index: usize, name: &str, value: &str, settings: &Settings) -> Notice {
    let text = shadowed_text(name);
    if settings.agrees(index, value) {
        return Notice::new(Severity::Info, text);
    }
    let (flag, word) = (&FLAGS[index], settings.given_at(index).unwrap_or_default());
    Notice::new(Severity::Warn, format!("{text}, which has another value"))
        .with("variable-value", &redacted_value(flag, value))
        .with("flag-value", &redacted_value(flag, word))
}

fn report_unknown(variables: &[(String, String)], known: &[String], notices: &mut Vec<Notice>) {
    let unknown = variables.iter().filter(|(name, _)| name.starts_with(PREFIX) && !known.contains(name));
    notices.extend(unknown.map(|(name, value)| {
        Notice::new(Severity::Warn, "unrecognized environment variable")
            .with("environment-variable", &redacted_variable(name, value))
    }));
}
