//! `member compare`: compares a member that runs Quorate with members that run etcd. All figures come from the pages of
//! metrics, which both programs have and which need no login.

use std::time::Duration;

use autopilot::name_of;
use cli::exit::Exit;
use cli::{Command, Invocation, print};
use client::methods;
use ctl_common::archive::wants_json;
use ctl_common::print::draw_table;
use futures_util::future::join_all;
use gotext::human_bytes;
use proto::etcdserverpb::{Member, MemberListRequest};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::automation::find_member;
use crate::context::{self, Context};
use crate::doctor::{Metrics, metrics_page};

const UNKNOWN: &str = "unknown";
const SEE_FLAG: &str = "if metrics are served at other URLs, give --metrics-urls";
const REVISION: &str = "etcd_debugging_mvcc_current_revision";
/// Unlike the revision, it also rises with changes of leases and users.
const APPLIED_INDEX: &str = "etcd_server_proposals_applied_total";

cli::flags! {
    FLAGS:
    DURATION: Duration = "duration", "5s", "how long to measure the CPU time and the member's progress";
    METRICS_URLS: Vec<String> = "metrics-urls", "",
        "URLs of members whose client URLs serve no metrics, as with --listen-client-http-urls";
}

pub const COMMAND: Command = Command {
    name: "compare",
    args_usage: "<name or ID>",
    short: "Compares a member of Quorate with the members that run etcd",
    long: "Compares a member of Quorate with the members that run etcd.\n\n\
           It shows how often their keys were equal, how far the member is behind, and what each member uses.\n\
           The members compare their keys after each compaction; this command only reads their metrics.\n\
           The exit code is 0 only if the last comparison has agreed, none has differed since the member's start, and the\n\
           member is an undamaged learner that has caught up with the others within --duration. A member with a vote fails,\n\
           because the cluster depends on it.",
    example: "  @NAME@ member compare trial",
    flags: FLAGS,
    run: Some(run),
    is_addition: true,
    ..Command::DEFAULT
};

/// A member's page of metrics, and the CPU cores that it has used while the command waited.
struct Sample {
    page: String,
    cores: Option<f64>,
    /// Its applied index before the wait.
    first_index: Option<i64>,
}

struct Row<'a> {
    member: &'a Member,
    /// Fails with the reason why the page can't be read.
    sample: Result<Sample, String>,
}

/// What the member has counted since its start. A comparison is with one other member, after one compaction.
struct Comparisons {
    agreed: i64,
    differed: i64,
    impossible: i64,
    /// The newest compaction after which one has agreed.
    revision: i64,
    /// The newest compaction after which one was tried.
    tried_revision: i64,
    /// This survives a restart.
    differing_members: i64,
    is_damaged: bool,
}

fn run(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() != 1 {
        return Err(Exit::bad_args("member compare needs the name or ID of one member"));
    }
    let duration = invocation.flags.get(DURATION);
    if duration.is_zero() {
        return Err(Exit::bad_args("--duration must be positive"));
    }
    context::run_with_login(invocation, async |ctx| {
        let is_json = wants_json(ctx.printer.format)?;
        let request = MemberListRequest { linearizable: false };
        let mut members = ctx.timed_client().accepting_learner().call(&methods::MEMBER_LIST, request).await?.members;
        members.sort_by(|one, other| autopilot::rank(&one.name).cmp(&autopilot::rank(&other.name)));
        let on_trial = find_member(members.iter(), &invocation.text(0))?;
        let id = on_trial.id;
        let urls = invocation.flags.get(METRICS_URLS);
        // All first pages are read before any second one, however long a member takes.
        let firsts = join_all(members.iter().map(|member| first_page(ctx, member, urls))).await;
        tokio::time::sleep(duration).await;
        let measure = |(member, first)| async move { Row { member, sample: sample(ctx, member, first).await } };
        let rows = join_all(members.iter().zip(firsts).map(measure)).await;
        let (own, others): (Vec<&Row<'_>>, Vec<&Row<'_>>) = rows.iter().partition(|row| row.member.id == id);
        // The list may be from a member that lags, and the promotion may have come during the wait.
        let has_vote = !on_trial.is_learner || own[0].metrics().value("etcd_server_is_learner") == Some(0);
        let refuse_vote = || if has_vote { Err(vote_error(on_trial)) } else { Ok(()) };
        let name = name_of(on_trial);
        let comparisons = own[0].comparisons().or_else(|unreadable| refuse_vote().and(Err(unreadable)))?;
        let newest = others.iter().filter_map(|row| row.revision()).max();
        // The pages are of slightly different moments, so the member may seem to be ahead.
        let behind = newest.zip(own[0].revision()).map(|(newest, revision)| (newest - revision).max(0));
        if is_json {
            print(&format!("{}\n", as_json(&comparisons, behind, &rows)))?;
        } else {
            print(&as_text(&name, &comparisons, behind, &rows))?;
        }
        refuse_vote()?;
        let has_caught_up = follows(own[0], &others);
        comparisons.verdict(&name, has_caught_up).map_err(Exit::error)
    })
}

fn vote_error(member: &Member) -> Exit {
    Exit::error(format!(
        "{} has a vote, so this is no trial: the cluster depends on it, and it may become the leader. k3s and RKE2 promote \
         every learner. If it was meant to be on trial, remove it from the cluster before you stop it; its ID is {:x}",
        name_of(member),
        member.id
    ))
}

/// Whether the member has reached what the others had, and they have reached what it had. One that is ahead has the log of
/// another history, as after a restore of the cluster.
fn follows(own: &Row<'_>, others: &[&Row<'_>]) -> Option<bool> {
    let before = |row: &Row<'_>| row.sample.as_ref().ok()?.first_index;
    let after = |row: &Row<'_>| row.metrics().value(APPLIED_INDEX);
    let others_before = others.iter().filter_map(|row| before(row)).max()?;
    let others_after = others.iter().filter_map(|row| after(row)).max()?;
    Some(after(own)? >= others_before && others_after >= before(own)?)
}

struct FirstPage {
    url: String,
    page: String,
    read_at: Instant,
}

async fn first_page(ctx: &Context, member: &Member, metrics_urls: &[String]) -> Result<FirstPage, String> {
    let mut failure = "it has not started".to_owned();
    for url in metrics_urls.iter().chain(&member.client_urls) {
        match page_of(ctx, member, url).await {
            Ok(page) => return Ok(FirstPage { url: url.clone(), page, read_at: Instant::now() }),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

async fn sample(ctx: &Context, member: &Member, first: Result<FirstPage, String>) -> Result<Sample, String> {
    let first = first?;
    let page = page_of(ctx, member, &first.url).await?;
    let cpu_secs = |page: &str| Metrics(page).number("process_cpu_seconds_total");
    let used_secs = cpu_secs(&page).zip(cpu_secs(&first.page)).map(|(after, before)| after - before);
    // It is negative if the member has restarted meanwhile.
    let cores = used_secs.filter(|secs| *secs >= 0.0).map(|secs| secs / first.read_at.elapsed().as_secs_f64());
    Ok(Sample { page, cores, first_index: Metrics(&first.page).value(APPLIED_INDEX) })
}

async fn page_of(ctx: &Context, member: &Member, url: &str) -> Result<String, String> {
    let page = metrics_page(ctx, url).await.map_err(|error| format!("{url}: {error}"))?;
    // A URL such as `http://localhost:2379` leads to another member on each machine.
    let is_its_own = Metrics(&page).member_id() == Some(member.id);
    if is_its_own { Ok(page) } else { Err(format!("{url}: another member or a proxy answers")) }
}

impl Row<'_> {
    fn metrics(&self) -> Metrics<'_> {
        Metrics(self.sample.as_ref().map_or("", |sample| &sample.page))
    }

    fn program(&self) -> Option<&'static str> {
        self.sample.is_ok().then(|| if self.metrics().is_quorate() { "Quorate" } else { "etcd" })
    }

    fn role(&self) -> &'static str {
        match self.metrics().value("etcd_server_is_leader") {
            _ if self.member.is_learner => "learner",
            Some(1) => "leader",
            Some(_) => "follower",
            None => "voter",
        }
    }

    fn revision(&self) -> Option<i64> {
        self.metrics().value(REVISION)
    }

    fn cores(&self) -> Option<f64> {
        self.sample.as_ref().ok()?.cores
    }

    fn memory_bytes(&self) -> Option<i64> {
        self.metrics().value("process_resident_memory_bytes")
    }

    fn database_bytes(&self) -> Option<i64> {
        self.metrics().value("etcd_mvcc_db_total_size_in_bytes")
    }

    fn comparisons(&self) -> Result<Comparisons, Exit> {
        let name = name_of(self.member);
        if let Err(why) = &self.sample {
            return Err(Exit::error(format!("cannot read the metrics of {name}: {why}; {SEE_FLAG}")));
        }
        let missing = || Exit::error(format!("{name} runs etcd, which counts no comparisons"));
        let value = |metric: &str| self.metrics().value(metric).ok_or_else(missing);
        Ok(Comparisons {
            agreed: value("quorate_data_hashes_equal_total")?,
            differed: value("quorate_data_hashes_different_total")?,
            impossible: value("quorate_data_hashes_unavailable_total")?,
            revision: value("quorate_data_hashes_equal_revision")?,
            tried_revision: value("quorate_data_hashes_tried_revision")?,
            differing_members: value("quorate_data_differing_members")?,
            is_damaged: value("quorate_data_damaged")? > 0,
        })
    }
}

impl Comparisons {
    /// A comparison may be old, so it counts only for a member that still follows the others.
    fn verdict(&self, name: &str, has_caught_up: Option<bool>) -> Result<(), String> {
        if self.differed > 0 || self.differing_members > 0 {
            return Err(format!(
                "the data of {name} differs or has differed from that of another member; run `doctor`"
            ));
        }
        if self.is_damaged {
            return Err(format!("the database of {name} is damaged; run `doctor`"));
        }
        if !has_caught_up.ok_or_else(|| format!("cannot read the metrics of any other member; {SEE_FLAG}"))? {
            return Err(format!("{name} has not caught up with the other members, or has another log; run `doctor`"));
        }
        if self.tried_revision > self.revision {
            return Err(
                "the last comparison was impossible; it needs members of etcd 3.5.16 or later, and half a minute \
                        without another compaction"
                    .to_owned(),
            );
        }
        if self.agreed == 0 {
            return Err(format!(
                "nothing has been compared since {name} started; that happens half a minute after a compaction, with members of etcd"
            ));
        }
        Ok(())
    }
}

fn as_text(name: &str, comparisons: &Comparisons, behind: Option<i64>, rows: &[Row<'_>]) -> String {
    let Comparisons { agreed, differed, impossible, revision, differing_members, .. } = comparisons;
    let up_to = if *agreed > 0 { format!(", up to revision {revision}") } else { String::new() };
    let mut text = format!("Comparisons of {name} with members of etcd since its start:\n");
    text += &format!("  agreed:      {agreed}{up_to}\n  differed:    {differed}\n  impossible:  {impossible}\n");
    if *differing_members > 0 {
        text += &format!("Members whose data differs now: {differing_members}\n");
    }
    text += &format!("Revisions behind: {}\n", behind.map_or_else(|| UNKNOWN.to_owned(), |count| count.to_string()));
    let size = |bytes: Option<i64>| bytes.map(|bytes| human_bytes(bytes.unsigned_abs()));
    let cells = |row: &Row<'_>| -> Vec<String> {
        let figures = [
            row.program().map(str::to_owned),
            row.cores().map(|cores| format!("{cores:.3}")),
            size(row.memory_bytes()),
            size(row.database_bytes()),
        ];
        let figures = figures.map(|figure| figure.unwrap_or_else(|| UNKNOWN.to_owned()));
        [name_of(row.member), row.role().to_owned()].into_iter().chain(figures).collect()
    };
    let header = ["NAME", "ROLE", "PROGRAM", "CPU CORES", "MEMORY", "DATABASE"];
    text += &draw_table(&header, &Vec::from_iter(rows.iter().map(cells)));
    for row in rows {
        if let Err(why) = &row.sample {
            text += &format!("Cannot read the metrics of {}: {why}\n", name_of(row.member));
        }
    }
    text + "A learner serves no clients. The memory of etcd includes the parts of its database that it has read.\n"
}

fn as_json(comparisons: &Comparisons, behind: Option<i64>, rows: &[Row<'_>]) -> Value {
    let member = |row: &Row<'_>| {
        json!({
            "id": format!("{:x}", row.member.id),
            "name": row.member.name,
            "role": row.role(),
            "program": row.program(),
            "cpu_cores": row.cores(),
            "memory_bytes": row.memory_bytes(),
            "database_bytes": row.database_bytes(),
            "error": row.sample.as_ref().err(),
        })
    };
    json!({
        "agreed": comparisons.agreed,
        "differed": comparisons.differed,
        "impossible": comparisons.impossible,
        "differing_members": comparisons.differing_members,
        "agreed_revision": Some(comparisons.revision).filter(|revision| *revision > 0),
        "revisions_behind": behind,
        "members": Value::from_iter(rows.iter().map(member)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agreement_counts_only_for_a_sound_member_that_follows_the_others() {
        let agreed = Comparisons {
            agreed: 3,
            differed: 0,
            impossible: 1,
            revision: 9,
            tried_revision: 9,
            differing_members: 0,
            is_damaged: false,
        };
        assert_eq!(agreed.verdict("m", Some(true)), Ok(()));
        for (comparisons, has_caught_up, reason) in [
            (Comparisons { differed: 1, ..agreed }, Some(true), "differs"),
            (Comparisons { differing_members: 1, ..agreed }, Some(true), "differs"),
            (Comparisons { is_damaged: true, ..agreed }, Some(true), "damaged"),
            (
                Comparisons { agreed: 0, revision: 0, tried_revision: 0, ..agreed },
                Some(true),
                "nothing has been compared",
            ),
            (Comparisons { tried_revision: 10, ..agreed }, Some(true), "was impossible"),
            (Comparisons { ..agreed }, Some(false), "has not caught up"),
            (Comparisons { ..agreed }, None, "any other member"),
        ] {
            let error = comparisons.verdict("m", has_caught_up).unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
    }
}
