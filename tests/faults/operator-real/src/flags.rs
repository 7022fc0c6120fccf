//! The flags that vary, from the server's own table.

use config::table::{FLAGS, Row, SettingType, Status};
use operator::{DEAD_AFTER, FlagType, Flags, STABLE_AFTER, flag_values};

use crate::BoxError;

/// The flags that all members of Quorate have.
pub fn autopilot() -> [String; 4] {
    [
        format!("--service-check-networks={}", crate::clients::SERVICE_ADDRESS.ip()),
        "--autopilot".to_owned(),
        format!("--autopilot-dead-after={}ms", DEAD_AFTER.as_millis()),
        format!("--autopilot-stable-after={}ms", STABLE_AFTER.as_millis()),
    ]
}

/// Each flag with the values that the server accepts in a usual command line.
pub fn choices(has_users: bool) -> Result<Vec<(String, Vec<String>)>, BoxError> {
    let mut usual = autopilot().to_vec();
    usual.push("--join=http://127.0.0.1:2379".to_owned());
    let mut choices = Vec::new();
    for row in FLAGS.iter().filter(|row| row.status != Status::Hidden) {
        let mut values = flag_values(row.name, type_of(row)?)?;
        values.retain(|value| is_accepted(&[&usual[..], &[format!("--{}={value}", row.name)]].concat()));
        if has_users && row.name == "bcrypt-cost" {
            // Each step doubles the time of a login. Twice the default takes a minute.
            let default: u32 = row.default.parse()?;
            values.retain(|value| value.parse().is_ok_and(|cost: u32| cost < default));
        }
        if !values.is_empty() {
            choices.push((row.name.to_owned(), values));
        }
    }
    Ok(choices)
}

/// Appends the flags in place of arguments with their names, except those that contradict the arguments before them.
pub fn append(arguments: &mut Vec<String>, flags: &Flags) {
    arguments.retain(|argument| flags.keys().all(|name| !argument.starts_with(&format!("--{name}="))));
    assert!(flags.is_empty() || is_accepted(arguments), "no flag can vary beside {arguments:?}");
    for (name, value) in flags {
        arguments.push(format!("--{name}={value}"));
        if !is_accepted(arguments) {
            arguments.pop();
        }
    }
}

fn type_of(row: &Row) -> Result<FlagType<'static>, BoxError> {
    let invalid = || format!("the default of --{} does not fit its type", row.name);
    Ok(match row.kind {
        SettingType::Bool => FlagType::Bool(row.default == "true"),
        SettingType::Uint | SettingType::Uint64 | SettingType::Uint32 | SettingType::Int | SettingType::Int64 => {
            FlagType::Number(row.default.parse().map_err(|_| invalid())?)
        }
        SettingType::Duration => {
            let nanos = config::parse_duration(row.default).map_err(|_| invalid())?;
            FlagType::Duration(std::time::Duration::from_nanos(u64::try_from(nanos)?))
        }
        SettingType::Choice(choices) => FlagType::Choice(choices),
        SettingType::Text
        | SettingType::Urls
        | SettingType::Origins
        | SettingType::UniqueWords
        | SettingType::Words
        | SettingType::Gates
        | SettingType::Ignored => FlagType::Text,
    })
}

fn is_accepted(arguments: &[String]) -> bool {
    let (_, loaded) = config::load(arguments, &[], &mut config::NoFiles);
    loaded.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flag_varies_or_is_excluded() {
        let choices = choices(false).unwrap();
        let values_of =
            |wanted: &str| choices.iter().find(|(name, _)| name == wanted).map(|(_, values)| values.join(" "));
        assert_eq!(values_of("max-learners").as_deref(), Some("2 3"));
        assert_eq!(values_of("pre-vote").as_deref(), Some("false"));
        assert_eq!(values_of("data-dir"), None);
    }

    #[test]
    fn contradicting_flags_are_left_out() {
        let flags =
            [("leader-priority", "0"), ("pre-vote", "false")].map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut arguments = Vec::new();
        append(&mut arguments, &flags.into());
        assert_eq!(arguments, ["--leader-priority=0"]);
    }
}
