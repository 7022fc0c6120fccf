//! `doctor`

mod bundle;
mod endpoint;
mod endpoint_checks;
mod etcd_metrics;
mod largest_write;
mod survey;
mod text;

use std::time::{Duration, Instant};

use cli::exit::Exit;
use cli::{Command, Invocation, print};
use ctl_common::print::Format;
use ctl_common::variables::flag_variable;
use diagnosis::shell_word;
use proto::quoratepb::Diagnosis;

use super::context::{self, Context};
use super::global_flags::{self, ENDPOINTS, USER};
pub(super) use endpoint::metrics_page;
pub(super) use etcd_metrics::Metrics;
use survey::Survey;

/// The codes of monitoring plugins.
const WARNING: u8 = 1;
const CRITICAL: u8 = 2;
const UNKNOWN: u8 = 3;
/// After its start, a member needs about a quarter of a second for each password that it checks.
const PASSWORDS_WAIT: Duration = Duration::from_secs(30);
const PASSWORDS_PAUSE: Duration = Duration::from_secs(2);
/// The advised commands get these flags if this one has them.
const REPEATED_FLAGS: [&str; 6] =
    ["context", "cacert", "cert", "key", "insecure-transport", "insecure-skip-tls-verify"];

cli::flags! {
    FLAGS:
    BUNDLE: String = "bundle", "", "also write status, metrics and settings to this file, without keys, values or secrets";
}

pub const COMMAND: Command = Command {
    name: "doctor",
    short: "Finds what is wrong with a cluster, and says how to fix it",
    long: "Finds what is wrong with a cluster, and says how to fix it. It changes no data.\n\n\
           It tries a write and a read at each member, and also reports faults of the last 15 minutes.\n\
           One endpoint is enough. The command needs no leader, and also works with members of etcd. The exit code is 0\n\
           without findings, 1 with warnings, and 2 with a critical finding. It is 3 if the diagnosis itself fails.",
    example: "  @NAME@ doctor\n  @NAME@ doctor -w json\n  @NAME@ doctor --bundle report.json",
    flags: FLAGS,
    run: Some(run),
    is_addition: true,
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    if !invocation.args.is_empty() {
        return Err(Exit::bad_args("doctor accepts no arguments"));
    }
    let mut worst = None;
    let examined = context::run(invocation, async |ctx| {
        worst = examine(invocation, ctx).await?.findings.iter().map(|finding| finding.critical).max();
        Ok(())
    });
    // An error must not look like a warning.
    examined.map_err(|exit| Exit { code: if exit.code <= CRITICAL { UNKNOWN } else { exit.code }, ..exit })?;
    worst.map_or(Ok(()), |is_critical| Err(Exit::silent(if is_critical { CRITICAL } else { WARNING })))
}

async fn examine(invocation: &Invocation, ctx: &Context) -> Result<Diagnosis, Exit> {
    if !matches!(ctx.printer.format, Format::Simple | Format::Json) {
        return Err(Exit::bad_feature("doctor supports the output formats simple and json"));
    }
    let bundle = invocation.flags.is_given(BUNDLE).then(|| invocation.flags.get(BUNDLE));
    let began = Instant::now();
    let (survey, mut diagnosis) = loop {
        let survey = Survey::take(ctx, bundle.is_some()).await?;
        let diagnosis = diagnosis::diagnose(&survey.facts);
        let is_open = diagnosis.findings.is_empty() && diagnosis::is_checking_passwords(&survey.facts);
        if !is_open || began.elapsed() > PASSWORDS_WAIT {
            break (survey, diagnosis);
        }
        tokio::time::sleep(PASSWORDS_PAUSE).await;
    };
    for finding in &mut diagnosis.findings {
        let flags = connection_flags(invocation, ctx, survey.working_endpoints(finding.member_id));
        finding
            .commands
            .iter_mut()
            .for_each(|command| *command = command.replacen("etcdctl", &format!("etcdctl{flags}"), 1));
    }
    match ctx.printer.format {
        Format::Json => print(&format!("{}\n", diagnosis::to_json(&diagnosis)))?,
        _ => print(&text::of(&diagnosis, &survey.facts))?,
    }
    let gap = if diagnosis::has_tried_all_voters(&survey.facts) {
        diagnosis::is_checking_passwords(&survey.facts).then_some("the members still check passwords; ask again later")
    } else {
        Some("writes and reads could not be tried at every voter")
    };
    if let Some(path) = bundle {
        bundle::write(ctx, survey, path).await?;
    }
    if let Some(gap) = gap.filter(|_| diagnosis.findings.is_empty()) {
        return Err(Exit::error(format!("the diagnosis is incomplete: {gap}")));
    }
    Ok(diagnosis)
}

/// What another command needs to reach the cluster from the same shell. It asks for the password itself.
fn connection_flags(invocation: &Invocation, ctx: &Context, mut endpoints: Vec<&str>) -> String {
    if ctx.has_context_file() {
        endpoints.retain(|endpoint| ctx.endpoints().iter().any(|own| own == endpoint));
    }
    let flags = &invocation.flags;
    // A flag beside its variable is an error.
    let is_in_variable = |name| std::env::var_os(flag_variable(name)).is_some_and(|value| !value.is_empty());
    let is_settled = is_in_variable(ENDPOINTS.flag.name) || is_in_variable("discovery-srv");
    let is_default = !flags.is_given(ENDPOINTS)
        && endpoints.iter().any(|endpoint| flags.get(ENDPOINTS).contains(&(*endpoint).to_owned()));
    let endpoints = if endpoints.is_empty() { ctx.endpoints().join(",") } else { endpoints.join(",") };
    let endpoints = (!is_settled && !is_default).then_some((ENDPOINTS.flag.name, endpoints));
    let repeated = global_flags::FLAGS.iter().filter(|flag| REPEATED_FLAGS.contains(&flag.name));
    let repeated = repeated.filter_map(|flag| Some((flag.name, flags.given_text(flag)?)));
    let user = flags
        .given_text(&USER.flag)
        .map(|user| (USER.flag.name, user.split(':').next().unwrap_or_default().to_owned()));
    let all = endpoints.into_iter().chain(repeated).chain(user);
    all.map(|(name, value)| format!(" --{name}={}", shell_word(value.as_bytes()))).collect()
}
