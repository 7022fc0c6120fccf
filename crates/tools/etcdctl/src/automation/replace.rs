//! `member replace`. Each step first looks at the members, so that a second run continues an interrupted one.

use std::time::{Duration, Instant};

use autopilot::name_of;
use cli::exit::Exit;
use cli::{Command, Invocation, print};
use client::methods;
use gotext::quote;
use proto::etcdserverpb::{Member, MemberAddRequest, MemberPromoteRequest};
use proto::quoratepb::MemberReadiness;

use super::members::{Cluster, Halt, WAIT, find, retry};
use crate::context;

cli::flags! {
    FLAGS:
    NAME: String = "name", "", "name of the new member (default: that of the old member)";
    PEER_URLS: String = "peer-urls", "", "peer URLs of the new member (default: those of the old member)";
    WAIT;
}

pub const COMMAND: Command = Command {
    name: "replace",
    args_usage: "<name or ID> [options]",
    short: "Replaces a member with a new one that has an empty data directory",
    long: "Replaces a member with a new one that has an empty data directory.\n\n\
           The command adds a learner and prints its settings. It waits until you have started the learner, and then\n\
           promotes it. If the old member is down, the command removes it first. Otherwise it removes it last.",
    example: "  # after a lost disk\n  @NAME@ member replace m2\n  # move to another machine\n  @NAME@ member replace m2 --name \
              m4 --peer-urls http://10.0.0.4:2380",
    flags: FLAGS,
    run: Some(run),
    is_addition: true,
    ..Command::DEFAULT
};

/// A member with `--join` adds itself again within this time. After it, assume that the autopilot has removed the
/// learner as dead.
const UNLISTED_MAX: Duration = Duration::from_secs(3);

struct Plan {
    /// `None` if an earlier run has removed it.
    old: Option<Member>,
    old_goes_first: bool,
    name: String,
    peer_urls: Vec<String>,
}

fn run(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() != 1 {
        return Err(Exit::bad_args("member replace needs the name or ID of one member"));
    }
    let deadline = Instant::now() + invocation.flags.get(WAIT);
    let urls = Some(invocation.flags.get(PEER_URLS)).filter(|list| !list.is_empty()).map(usertext::parse_url_list);
    let urls = urls.transpose().map_err(Exit::bad_args)?.map(|urls| urls.iter().map(ToString::to_string).collect());
    context::run(invocation, async |ctx| {
        let mut cluster = Cluster::new(ctx)?;
        let rows = cluster.readiness().await?;
        let members = rows.iter().filter_map(|row| row.member.as_ref());
        let started: Vec<u64> = members.filter(|member| !member.name.is_empty()).map(|member| member.id).collect();
        let plan = Plan::new(&rows, &invocation.text(0), invocation.flags.get(NAME), urls)?;
        cluster.widen().await?;
        let remove =
            async |old: &Member| retry(deadline, async || cluster.remove(old, |other| other.id != old.id).await).await;
        if let Some(old) = plan.old.as_ref().filter(|_| plan.old_goes_first) {
            remove(old).await?;
        }
        print(&retry(deadline, async || plan.add(&cluster).await).await?)?;
        let mut listed_at = Instant::now();
        retry(deadline, async || plan.promote(&cluster, &started, &mut listed_at).await).await?;
        print(&format!("{} is a voter\n", plan.name))?;
        match plan.old.as_ref().filter(|_| !plan.old_goes_first) {
            Some(old) => remove(old).await,
            None => Ok(()),
        }
    })
}

fn has_any(member: &Member, urls: &[String]) -> bool {
    member.peer_urls.iter().any(|url| resolver::find_url(urls, url).is_some())
}

fn refusal_of_learner(learner: &Member) -> Exit {
    Exit::error(format!(
        "{} is a learner; to replace it, stop it, run 'etcdctl member remove {:x}', and add it again with an empty data \
         directory. Only if an interrupted 'member replace' has added it, repeat that command with --peer-urls={}",
        name_of(learner),
        learner.id,
        quote(&learner.peer_urls.join(","))
    ))
}

impl Plan {
    fn new(rows: &[MemberReadiness], word: &str, name: &str, urls: Option<Vec<String>>) -> Result<Plan, Exit> {
        let members = rows.iter().filter_map(|row| row.member.as_ref());
        let or_given = |old: &str| if name.is_empty() { old } else { name }.to_owned();
        let old = match find(members.clone(), word) {
            Ok(old) if !old.is_learner => old,
            // An interrupted run leaves a learner behind. A matching name alone is not enough: it could be a broken
            // learner, which must not be promoted.
            found => {
                let is_new = |member: &&Member| urls.as_ref().is_some_and(|urls| has_any(member, urls));
                let Some(new) = members.filter(|member| member.is_learner).find(is_new) else {
                    return Err(found.map_or_else(|unknown| unknown, refusal_of_learner));
                };
                return Ok(Plan {
                    old: None,
                    old_goes_first: true,
                    name: or_given(word),
                    peer_urls: new.peer_urls.clone(),
                });
            }
        };
        let (name, peer_urls) = (or_given(&old.name), urls.unwrap_or_else(|| old.peer_urls.clone()));
        let old_goes_first = rows.iter().any(|row| row.member.as_ref() == Some(old) && !row.is_ready());
        if name.is_empty() {
            return Err(Exit::bad_args("the member has never started, so the new one needs --name"));
        }
        if !old_goes_first && (name == old.name || has_any(old, &peer_urls)) {
            let remedy = "stop it first, or give the new member another --name and other --peer-urls";
            return Err(Exit::error(format!("{} is healthy; {remedy}", name_of(old))));
        }
        let clashes = |other: &&Member| !other.name.is_empty() && (other.name == name) != has_any(other, &peer_urls);
        if let Some(other) = members.filter(|other| other.id != old.id).find(clashes) {
            return Err(Exit::error(format!("{} has that name or peer URL already", name_of(other))));
        }
        if old_goes_first {
            let refuse = |why| Exit::error(format!("{why}; if a majority is lost for good, use `etcdutl recover`"));
            autopilot::readiness::can_lose(rows, old.id).map_err(refuse)?;
        }
        Ok(Plan { old: Some(old.clone()), old_goes_first, name, peer_urls })
    }

    /// Returns what the operator must do.
    async fn add(&self, cluster: &Cluster<'_>) -> Result<String, Halt> {
        let mut members = cluster.members().await?;
        if !members.iter().any(|member| has_any(member, &self.peer_urls)) {
            let request = MemberAddRequest { peer_urls: self.peer_urls.clone(), is_learner: true };
            members = cluster.timed().call(&methods::MEMBER_ADD, request).await?.members;
        }
        let name = |member: &Member| if has_any(member, &self.peer_urls) { self.name.clone() } else { name_of(member) };
        let all =
            members.iter().flat_map(|member| member.peer_urls.iter().map(|url| format!("{}={url}", name(member))));
        let (all, urls) = (quote(&all.collect::<Vec<_>>().join(",")), quote(&self.peer_urls.join(",")));
        Ok(format!(
            "Start the new member with an empty data directory, and with --join or these settings:\n\nETCD_NAME={}\n\
             ETCD_INITIAL_CLUSTER={all}\nETCD_INITIAL_ADVERTISE_PEER_URLS={urls}\nETCD_INITIAL_CLUSTER_STATE=\"existing\"\n\n\
             If this command is interrupted, repeat it with --peer-urls={urls}.\n",
            quote(&self.name)
        ))
    }

    /// Promotes the learner. It is identified by its URLs, because a member with `--join` gets another ID.
    async fn promote(
        &self,
        cluster: &Cluster<'_>,
        started_before: &[u64],
        listed_at: &mut Instant,
    ) -> Result<(), Halt> {
        let members = cluster.members().await?;
        if members.iter().any(|member| has_any(member, &self.peer_urls)) {
            *listed_at = Instant::now();
        } else if listed_at.elapsed() > UNLISTED_MAX {
            self.add(cluster).await?;
        }
        match members.iter().find(|member| has_any(member, &self.peer_urls) && !member.name.is_empty()) {
            None => Err(Halt::Wait(format!("{} has not started yet", self.name))),
            Some(Member { is_learner: false, .. }) => Ok(()),
            Some(learner @ &Member { id, .. }) => {
                // A learner that starts while this command waits has just shown that it runs.
                if started_before.contains(&id) {
                    let unfit = |why| Halt::Wait(format!("{} gets no vote yet: {why}", name_of(learner)));
                    cluster.check_learner(learner).await.map_err(unfit)?;
                }
                cluster.timed().call(&methods::MEMBER_PROMOTE, MemberPromoteRequest { id }).await?;
                Ok(())
            }
        }
    }
}
