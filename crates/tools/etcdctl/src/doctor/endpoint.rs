//! What one endpoint knows, whether it runs Quorate or etcd.

use std::time::Duration;

use client::{Client, Code, Error, http1, methods};
use diagnosis::facts::LOGIN_TIMEOUT;
use proto::errors::ClientError;
use proto::etcdserverpb::{MemberListRequest, StatusRequest};
use proto::quoratepb::member_facts::Detail;
use proto::quoratepb::{Attempt, ClusterFacts, DiagnoseRequest, MemberFacts};

use super::etcd_metrics::Metrics;
use crate::context::Context;

/// How often a connection attempt is checked for a failure.
const DIAL_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// How often a member at which a login waits is asked whether it has lost its leader.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Members wait this long for each other at most, which comes on top of the command's timeout.
const GATHERING_TIME: Duration = Duration::from_secs(5);

/// Why an endpoint gives no facts.
#[derive(Clone, Debug, thiserror::Error)]
pub enum NoAnswer {
    #[error("no connection in time")]
    NoConnection,
    #[error("it is a proxy that hides the members; name a member")]
    Proxy,
    #[error("{LOGIN_TIMEOUT}")]
    LateLogin,
    /// Has the kinds of the findings.
    #[error("{LOGIN_TIMEOUT}; the member's metrics have the findings {0}")]
    LateLoginWithFindings(String),
    #[error(transparent)]
    Call(#[from] Error),
    #[error("{0}")]
    Other(String),
}

impl NoAnswer {
    pub fn is_late_login(&self) -> bool {
        matches!(self, NoAnswer::LateLogin | NoAnswer::LateLoginWithFindings(_))
    }

    /// The error of etcd with which the member has refused a call.
    pub fn refusal(&self) -> Option<ClientError> {
        match self {
            NoAnswer::Call(error) => error.known(),
            _ => None,
        }
    }
}

pub struct Answer {
    /// 0 if it is unknown.
    pub cluster_id: u64,
    pub member_id: u64,
    pub facts: ClusterFacts,
    pub client: Client,
}

impl Answer {
    /// Whether this member is the leader, and so knows all members, but knows neither the other member nor its leader.
    /// A learner proves nothing, because it keeps naming a leader that is long gone.
    pub fn excludes(&self, other: &Answer) -> bool {
        let is_listed = |id: u64| self.facts.members.iter().any(|member| member.id == id);
        let leads = self.leader() == Some(self.member_id) && is_listed(self.member_id);
        leads
            && other.is_voter()
            && !is_listed(other.member_id)
            && other.leader().is_some_and(|leader| !is_listed(leader))
    }

    /// Whether both have one ID, but each lists itself with other client URLs.
    pub fn is_twin_of(&self, other: &Answer) -> bool {
        let own_urls = |answer: &Answer| {
            let own = answer.facts.members.iter().find(|member| member.id == answer.member_id);
            own.map(|member| member.client_urls.clone())
        };
        self.member_id == other.member_id
            && own_urls(self).zip(own_urls(other)).is_some_and(|(one, other)| one != other)
    }

    /// Whether one other member of its cluster advertises this endpoint. Several would advertise that of a load balancer.
    pub fn lists(&self, endpoint: &str) -> bool {
        let advertises = |urls: &Vec<String>| urls.iter().any(|url| diagnosis::facts::is_same(endpoint, url));
        let others = self.facts.members.iter().filter(|member| advertises(&member.client_urls));
        matches!(others.collect::<Vec<_>>()[..], [member] if member.id != self.member_id)
    }

    fn is_voter(&self) -> bool {
        self.facts.members.iter().any(|member| member.id == self.member_id && !member.is_learner)
    }

    fn leader(&self) -> Option<u64> {
        let own = self.facts.facts.iter().find(|facts| facts.id == self.member_id)?;
        (own.leader != 0).then_some(own.leader)
    }
}

pub async fn ask(ctx: &Context, endpoint: &str) -> Result<Answer, NoAnswer> {
    tokio::select! {
        answer = ask_as_user(ctx, endpoint) => answer,
        Some(answer) = ask_leaderless(ctx, endpoint), if ctx.has_secret() => Ok(answer),
    }
}

/// Without a leader, a login only times out, and Quorate answers without one.
async fn ask_leaderless(ctx: &Context, endpoint: &str) -> Option<Answer> {
    let client = connect(ctx, endpoint, false).await.ok()?;
    diagnose(ctx, client).await.ok().filter(|answer| answer.leader().is_none())
}

async fn ask_as_user(ctx: &Context, endpoint: &str) -> Result<Answer, NoAnswer> {
    let client = connect(ctx, endpoint, true).await?;
    let is_late = match client.login().await {
        Ok(()) => return ask_with(ctx, endpoint, client).await,
        // A login needs a leader, and a voter.
        Err(error) if has_timed_out(&error) || error.code() == Code::FailedPrecondition => has_timed_out(&error),
        Err(error) => return Err(error.into()),
    };
    let anonymous = ask_with(ctx, endpoint, connect(ctx, endpoint, false).await?).await;
    let should_log_in = match &anonymous {
        Ok(answer) => answer.leader().is_some() && answer.is_voter(),
        Err(error) => error.refusal() == Some(ClientError::UserEmpty),
    };
    if is_late && should_log_in {
        ask_with_long_timeout(ctx, endpoint, client, anonymous.ok()).await
    } else {
        anonymous
    }
}

fn has_timed_out(error: &Error) -> bool {
    matches!(error.code(), Code::DeadlineExceeded | Code::Unavailable)
}

/// Asks again with a longer timeout. A login is as slow as a write, and slow writes are a common reason to run the
/// doctor. `anonymous` is what the member reports without a login.
async fn ask_with_long_timeout(
    ctx: &Context,
    endpoint: &str,
    client: Client,
    anonymous: Option<Answer>,
) -> Result<Answer, NoAnswer> {
    let loses_leader = async {
        loop {
            tokio::time::sleep(LEADER_CHECK_INTERVAL).await;
            if let Some(answer) = ask_leaderless(ctx, endpoint).await {
                return answer;
            }
        }
    };
    let timed = client.until(Some(ctx.deadline() + GATHERING_TIME));
    let status = tokio::select! {
        // The first call logs in.
        status = timed.call(&methods::STATUS, StatusRequest {}) => status,
        answer = loses_leader => return Ok(answer),
    };
    if !status.is_err_and(|error| has_timed_out(&error)) {
        return ask_with(ctx, endpoint, client).await;
    }
    if let Some(mut answer) = anonymous {
        let own = answer.facts.facts.iter_mut().filter(|facts| facts.id == answer.member_id);
        own.for_each(|facts| facts.write = Some(late_login()));
        return Ok(answer);
    }
    // The metrics need no login. Without them, the cause stays unknown.
    let page = metrics_page(ctx, endpoint).await.unwrap_or_default();
    match Vec::from_iter(Metrics(&page).finding_kinds()).join(", ") {
        kinds if kinds.is_empty() => Err(NoAnswer::LateLogin),
        kinds => Err(NoAnswer::LateLoginWithFindings(kinds)),
    }
}

pub fn late_login() -> Attempt {
    Attempt { error: LOGIN_TIMEOUT.to_owned(), ..Attempt::default() }
}

async fn ask_with(ctx: &Context, endpoint: &str, client: Client) -> Result<Answer, NoAnswer> {
    match diagnose(ctx, client.clone()).await {
        Err(error) if error.code() == Code::Unimplemented => ask_etcd(ctx, endpoint, client).await,
        answer => Ok(answer?),
    }
}

async fn diagnose(ctx: &Context, client: Client) -> Result<Answer, Error> {
    let response =
        client.until(Some(ctx.deadline() + GATHERING_TIME)).call(&methods::DIAGNOSE, DiagnoseRequest {}).await?;
    let (header, facts) = (response.header.unwrap_or_default(), response.facts.unwrap_or_default());
    Ok(Answer { cluster_id: header.cluster_id, member_id: header.member_id, facts, client })
}

/// Fails at the first refusal, where a call would try again until its deadline.
pub async fn connect(ctx: &Context, endpoint: &str, logs_in: bool) -> Result<Client, NoAnswer> {
    let client = ctx.quiet_client(endpoint, logs_in).map_err(|error| NoAnswer::Other(error.to_string()))?;
    let failed = async {
        loop {
            tokio::time::sleep(DIAL_CHECK_INTERVAL).await;
            if let Some(failure) = client.last_failure() {
                return failure;
            }
        }
    };
    let deadline =
        if ctx.dial_timeout().is_zero() { ctx.deadline() } else { tokio::time::Instant::now() + ctx.dial_timeout() };
    tokio::select! {
        _connection = client.connection() => {}
        failure = failed => return Err(NoAnswer::Other(failure)),
        () = tokio::time::sleep_until(deadline) => return Err(NoAnswer::NoConnection),
    }
    Ok(client)
}

async fn ask_etcd(ctx: &Context, endpoint: &str, client: Client) -> Result<Answer, NoAnswer> {
    let timed = client.until(Some(ctx.deadline()));
    let (status, list, page) = tokio::join!(
        timed.call(&methods::STATUS, StatusRequest {}),
        timed.call(&methods::MEMBER_LIST, MemberListRequest { linearizable: false }),
        metrics_page(ctx, endpoint),
    );
    let metrics = Metrics(page.as_deref().unwrap_or_default());
    let (cluster_id, mut facts) = match status {
        Ok(status) => {
            (status.header.unwrap_or_default().cluster_id, diagnosis::facts::of_status(&status, "it runs etcd"))
        }
        Err(error) => (0, leaderless(&metrics, &error).ok_or(error)?),
    };
    let members = list.map(|list| list.members).unwrap_or_default();
    if members.iter().any(|member| member.peer_urls.is_empty()) {
        return Err(NoAnswer::Proxy);
    }
    metrics.complete(&mut facts, &members);
    let (member_id, members_index) = (facts.id, facts.applied_index);
    Ok(Answer {
        cluster_id,
        member_id,
        facts: ClusterFacts { members, members_index, facts: vec![facts], ..ClusterFacts::default() },
        client,
    })
}

/// The metrics need no login, which can't succeed without a leader.
fn leaderless(metrics: &Metrics<'_>, error: &Error) -> Option<MemberFacts> {
    let id = metrics.member_id().filter(|_| metrics.value("etcd_server_has_leader") == Some(0))?;
    Some(MemberFacts { id, detail: Detail::Status as i32, error: error.to_string(), ..MemberFacts::default() })
}

pub async fn metrics_page(ctx: &Context, endpoint: &str) -> Result<String, String> {
    let connector = ctx.http_connector().map_err(|exit| exit.message.unwrap_or_default())?;
    let page =
        tokio::time::timeout_at(ctx.deadline(), http1::page(endpoint.trim(), "/metrics", connector.as_ref())).await;
    match page.map_err(|_| "no response in time".to_owned())?.map_err(|fault| fault.text)? {
        page if page.status().is_success() => Ok(String::from_utf8_lossy(page.body()).into_owned()),
        page => Err(format!("the status is {}", page.status())),
    }
}

pub fn has_tls(ctx: &Context) -> bool {
    ctx.http_connector().is_ok_and(|connector| connector.is_some())
}
