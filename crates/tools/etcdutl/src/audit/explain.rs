//! `audit explain`

use audit::{Decision, KeyAccess, Kind, Level, Outcome, Policy, Request};
use cli::exit::Exit;
use cli::{Command, Invocation, io_error_reason, print};
use ctl_common::key_range::{self, FROM_KEY, PREFIX};
use proto::calls::Method;
use serde_json::json;

cli::flags! {
    FLAGS:
    POLICY: String = "policy", "", "policy file (default: the built-in policy)";
    USER: String = "user", "", "name of the caller (default: an anonymous caller)";
    OUTCOME: String = "outcome", "ok", "how the call ends: ok, denied or failed";
    PREFIX.with_help("the call names all keys with this prefix");
    FROM_KEY.with_help("the call names all keys from this one on");
}

pub const COMMAND: Command = Command {
    name: "explain",
    args_usage: "[options] <method or kind> [key] [range_end]",
    short: "Shows what an audit policy does with a call",
    long: "Shows whether an audit policy logs a call, in how much detail, and which rule applies.\n\n\
           Name the call by a method such as Put, or by a kind such as write. If a member would refuse the policy, the\n\
           command refuses it too.",
    example: "  @NAME@ audit explain --policy audit.yml --user ann Put /config/mode\n  @NAME@ audit explain --policy \
              audit.yml --outcome denied read /secrets/ --prefix",
    flags: FLAGS,
    run: Some(explain),
    ..Command::DEFAULT
};

fn explain(invocation: &Invocation) -> Result<(), Exit> {
    let (flags, is_json) = (&invocation.flags, super::wants_json(invocation, "explain")?);
    if !(1..=3).contains(&invocation.args.len()) {
        return Err(Exit::bad_args("audit explain needs a method or kind, and perhaps a key and the end of a range"));
    }
    key_range::check_exclusive_flags(flags)?;
    let (key, range_end) = key_range::from_args(flags, &invocation.args[1..])?;
    let keys = Vec::from_iter((!key.is_empty()).then(|| KeyAccess::new("", key, range_end)));
    let request = Request { kind: kind_of(&invocation.text(0))?, keys, login: None };
    if request.keys.is_empty() && matches!(request.kind, Kind::Write | Kind::Watch | Kind::Lock) {
        return Err(Exit::bad_args("such a call names a key, which may decide; add one"));
    }
    let outcome = Outcome::ALL.into_iter().find(|outcome| outcome.name() == flags.get(OUTCOME));
    let outcome = outcome.ok_or_else(|| Exit::bad_args("--outcome must be ok, denied or failed"))?;
    let Decision { level, rules } = read_policy(flags.get(POLICY))?.decide(flags.get(USER), &request, outcome);
    if is_json {
        return print(&format!("{}\n", json!({"kind": request.kind.name(), "level": level.name(), "rules": rules})));
    }
    let numbers: Vec<_> = rules.iter().map(ToString::to_string).collect();
    let rules = match &numbers[..] {
        [] => "none matches".to_owned(),
        [one] => one.clone(),
        _ => format!("{}, each for a part of the keys", numbers.join(", ")),
    };
    print(&format!("kind   {}\nrule   {rules}\nlevel  {}: {}\n", request.kind.name(), level.name(), meaning(level)))
}

/// A method counts with the kind of its row, so a transaction counts as one that writes.
fn kind_of(call: &str) -> Result<Kind, Exit> {
    let of_method = Method::all().find(|row| row.name.eq_ignore_ascii_case(call)).map(|row| format!("{:?}", row.audit));
    let name = of_method.as_deref().unwrap_or(call);
    Kind::ALL.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(name)).ok_or_else(|| {
        let kinds = Kind::ALL.map(Kind::name).join(", ");
        Exit::bad_args(format!(
            "{} is neither a method such as Put or Range, nor one of the kinds {kinds}",
            gotext::quote(call)
        ))
    })
}

fn read_policy(path: &str) -> Result<Policy, Exit> {
    if path.is_empty() {
        return Ok(Policy::default());
    }
    let file =
        std::fs::read(path).map_err(|error| Exit::error(format!("cannot read {path}: {}", io_error_reason(&error))))?;
    Policy::parse(file).map_err(|why| Exit::error(format!("{path}: {why}")))
}

fn meaning(level: Level) -> &'static str {
    match level {
        Level::None => "the call is not logged",
        Level::Metadata => "the line has caller, method, keys and result, but no values",
        Level::Request => "the line has the request with its values",
        Level::RequestResponse => "the line has the request and the response with their values",
    }
}
