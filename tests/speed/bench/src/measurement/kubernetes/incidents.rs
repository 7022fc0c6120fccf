//! The things that happen once in a run: a list, a backup, a kill, and the replacement of a member.

use super::connections::call;
use super::keys::Kind;
use super::plan::Incident;
use super::readers::{self, Listing};
use super::results::IncidentRecord;
use super::run::{RETRY_PAUSE, Run, insist};
use crate::BoxError;
use crate::cluster::status;
use prost::Message;
use proto::etcdserverpb::{
    MemberAddRequest, MemberListRequest, MemberListResponse, MemberPromoteRequest, MemberRemoveRequest, PutRequest,
};
use std::cell::Cell;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// An incident fails if it has not ended this long after the load.
const OVERTIME_MAX: Duration = Duration::from_mins(1);
/// Bounds the probes that are open at a time.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the incidents of the plan. One that takes long delays the next.
pub async fn run_all(run: &Run) {
    for (incident, due) in run.plan.incidents() {
        run.wait_until(due).await;
        let (start, outage) = (run.now(), Cell::new(None));
        let work = async {
            match incident {
                Incident::List => list_pods(run).await,
                Incident::Backup => Ok(format!("{} MiB", readers::backup(run.any_url()?).await? >> 20)),
                Incident::Kill => kill_leader(run, &outage).await,
                Incident::Replace => replace_follower(run).await,
            }
        };
        let outcome = timeout((run.plan.length + OVERTIME_MAX).saturating_sub(start), work).await;
        let outcome = outcome.unwrap_or_else(|_| Err("it had not ended after the run".into()));
        let record = IncidentRecord {
            incident,
            start_secs: start.as_secs_f64(),
            end_secs: run.now().as_secs_f64(),
            outage_secs: outage.get().map(|served: Duration| (served - start).as_secs_f64()),
            outcome: outcome.map_err(|why| why.to_string()),
        };
        eprintln!("{}", super::report::incident_line(&record));
        run.results.borrow_mut().incidents.push(record);
    }
}

async fn list_pods(run: &Run) -> Result<String, BoxError> {
    let count = run.plan.total_count(Kind::Pod);
    let listing = Listing::new(Kind::Pod, count, run.values.clone()).read(run.any_url()?, 0).await?;
    let miscount = (listing.count != count).then(|| format!("it has {} of {count}", listing.count));
    if let Some(why) = listing.fault.or(miscount) {
        run.violation(format_args!("the list of all pods: {why}"));
    }
    Ok(format!("{} pods", listing.count))
}

/// Kills the leader and starts it again at once, as a supervisor would. Sets `served` to the time of the first write after that.
async fn kill_leader(run: &Run, served: &Cell<Option<Duration>>) -> Result<String, BoxError> {
    let leader = insist(async || find_member(run, Role::Leader).await).await?.0;
    run.connections.expect_kill(leader);
    run.members.kill(leader).await?;
    run.members.spawn(leader)?;
    let probe = async {
        // With several members, this one has survived.
        await_write(run.members.url((leader + 1) % run.members.count())).await;
        served.set(Some(run.now()));
    };
    tokio::join!(probe, run.connect(leader)).1?;
    Ok(format!("m{leader} is back"))
}

/// Returns when a write has succeeded. A write that was passed to a dead leader hangs, so the probes overlap.
async fn await_write(url: String) {
    let mut probes = JoinSet::new();
    loop {
        let (url, put) = (url.clone(), PutRequest { key: "probe".into(), ..Default::default() });
        probes.spawn(async move { timeout(PROBE_TIMEOUT, call(&url, "KV/Put", &put)).await });
        sleep(RETRY_PAUSE).await;
        if std::iter::from_fn(|| probes.try_join_next()).any(|probe| matches!(probe, Ok(Ok(Ok(_))))) {
            return;
        }
    }
}

/// Kills a follower and removes it. A learner with an empty directory takes its address, and is promoted when it has all data.
async fn replace_follower(run: &Run) -> Result<String, BoxError> {
    let (member, old_id) = insist(async || find_member(run, Role::Follower).await).await?;
    run.connections.expect_kill(member);
    run.members.kill(member).await?;
    let (url, peer_url) = (run.any_url()?, run.members.peer_url(member));
    // A change may take effect although its call fails, so each attempt first looks at the list of members.
    insist(async || match listed(&url, &peer_url).await? {
        Some(_) => call(&url, "Cluster/MemberRemove", &MemberRemoveRequest { id: old_id }).await.map(drop),
        None => Ok(()),
    })
    .await?;
    run.members.erase(member).await?;
    let add = MemberAddRequest { peer_urls: vec![peer_url.clone()], is_learner: true };
    insist(async || match listed(&url, &peer_url).await? {
        Some(_) => Ok(()),
        None => call(&url, "Cluster/MemberAdd", &add).await.map(drop),
    })
    .await?;
    let added = run.now();
    run.members.spawn(member)?;
    insist(async || match listed(&url, &peer_url).await?.ok_or("the learner is not listed")? {
        (id, true) => call(&url, "Cluster/MemberPromote", &MemberPromoteRequest { id }).await.map(drop),
        (_, false) => Ok(()),
    })
    .await?;
    run.connect(member).await?;
    Ok(format!("the new m{member} served {:.1} s after it was added", (run.now() - added).as_secs_f64()))
}

/// The ID of the member with this peer URL, and whether it is a learner.
async fn listed(url: &str, peer_url: &str) -> Result<Option<(u64, bool)>, BoxError> {
    let response = call(url, "Cluster/MemberList", &MemberListRequest { linearizable: true }).await?;
    let mut members = MemberListResponse::decode(response)?.members.into_iter();
    let member = members.find(|member| member.peer_urls.iter().any(|known| known == peer_url));
    Ok(member.map(|member| (member.id, member.is_learner)))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Leader,
    Follower,
}

/// The number and the ID of a connected member with this role.
pub async fn find_member(run: &Run, role: Role) -> Result<(usize, u64), BoxError> {
    for member in run.connections.connected_members() {
        let status = status(&run.members.url(member)).await?;
        let id = status.header.unwrap_or_default().member_id;
        if status.leader != 0 && (status.leader == id) == (role == Role::Leader) {
            return Ok((member, id));
        }
    }
    Err(format!("no member is a {role:?}").into())
}
