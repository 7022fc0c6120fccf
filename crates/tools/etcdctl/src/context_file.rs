//! `--context`: endpoints and credentials from a file.
//!
//! A context's certificate is presented only to servers that its CA has certified: its endpoints, and the members that
//! those endpoints list.

use std::fs;
use std::path::PathBuf;

use cli::exit::Exit;
use cli::{Flag, Values};
use serde::Deserialize;

use crate::global_flags::{
    AUTH_JWT_TOKEN, CACERT, CERT, CONTEXT, DISCOVERY_SRV, DISCOVERY_SRV_NAME, ENDPOINTS, INSECURE_SKIP_TLS_VERIFY, KEY,
    PASSWORD, PASSWORD_FILE, USER,
};

/// These would change whom a context trusts, or what it presents.
const REFUSED: [Flag; 6] =
    [CACERT.flag, CERT.flag, KEY.flag, INSECURE_SKIP_TLS_VERIFY.flag, DISCOVERY_SRV.flag, DISCOVERY_SRV_NAME.flag];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ContextFile {
    endpoints: Vec<String>,
    cacert: PathBuf,
    cert: PathBuf,
    key: PathBuf,
}

/// The other flags whose values belong to one cluster.
pub fn cluster_flags() -> impl Iterator<Item = Flag> {
    [ENDPOINTS.flag, USER.flag, PASSWORD.flag, PASSWORD_FILE.flag, AUTH_JWT_TOKEN.flag].into_iter().chain(REFUSED)
}

/// Sets the flags that the context stands for, if there is one.
pub fn apply(mut flags: Values) -> Result<Values, Exit> {
    if !flags.is_given(CONTEXT) {
        return Ok(flags);
    }
    let name = flags.get(CONTEXT).to_owned();
    fill(&mut flags, &name).map_err(|why| Exit::bad_args(format!("context {name:?}: {why}")))?;
    Ok(flags)
}

fn fill(flags: &mut Values, name: &str) -> Result<(), String> {
    if name.is_empty() {
        return Err("the name is empty".to_owned());
    }
    if let Some(flag) = REFUSED.iter().find(|flag| flags.given_text(flag).is_some_and(|text| text != flag.default)) {
        return Err(format!("it can't be combined with --{} or its variable", flag.name));
    }
    let link = ctl_common::contexts::locate(name)?;
    let unreadable = |error: std::io::Error| {
        let reason = cli::io_error_reason(&error);
        format!(
            "cannot read {}: {reason}; give a name from 'etcdutl init', or a path such as prod/operator",
            link.display()
        )
    };
    let path = fs::canonicalize(&link).map_err(unreadable)?;
    let text = usertext::decode_text(fs::read(&path).map_err(unreadable)?);
    let file = text.and_then(|text| parse(&text)).map_err(|why| format!("{}: {why}", path.display()))?;
    let endpoints =
        if flags.is_given(ENDPOINTS) { select(&file.endpoints, flags.get(ENDPOINTS))? } else { file.endpoints };
    if endpoints.is_empty() {
        return Err("there is no endpoint".to_owned());
    }
    flags.set(&ENDPOINTS.flag, &endpoints.join(","))?;
    for (typed, relative) in [(CACERT, file.cacert), (CERT, file.cert), (KEY, file.key)] {
        flags.set(&typed.flag, &path.with_file_name(relative).to_string_lossy())?;
    }
    Ok(())
}

fn parse(text: &str) -> Result<ContextFile, String> {
    // The parser's error would quote a file that is one string, such as a key or a password.
    match yamltext::from_str::<yaml_serde::Value>(text).map_err(|error| error.to_string())?.is_mapping() {
        true => yamltext::from_str(text).map_err(|error| error.to_string()),
        false => Err("it is not a YAML file with endpoints, cacert, cert and key".to_owned()),
    }
}

/// `--endpoints` can only choose among the context's own.
fn select(own: &[String], given: &[String]) -> Result<Vec<String>, String> {
    let find =
        |given: &String| own.iter().find(|own| *own == given || own.strip_prefix("https://") == Some(given)).cloned();
    let selected: Option<Vec<String>> = usertext::split_endpoints(given).iter().map(find).collect();
    selected.ok_or_else(|| format!("--endpoints and its variable can only choose among {}", own.join(",")))
}
