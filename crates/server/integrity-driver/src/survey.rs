//! Asks the other members what they know about their data.

use std::time::Duration;

use config::Config;
use futures_util::future::join_all;
use integrity::repair::Situation;
use peer::{PeerClient, RequestError, Unanswered};
use proto::etcdserverpb::Member;
use proto::quoratepb::{DatabaseRequest, IntegrityFacts, IntegrityRequest, IntegrityResponse};

pub(crate) struct Peers {
    pub client: PeerClient,
    pub cluster_id: u64,
    pub timeout: Duration,
    pub own_id: u64,
    /// See `IntegrityRequest::sender_unopened`.
    pub is_unopened: bool,
}

/// The answers of one round.
#[derive(Default)]
pub(crate) struct Survey {
    pub members: Vec<Member>,
    pub others: Vec<IntegrityFacts>,
    /// See [`Situation::ids_without_facts`].
    pub ids_without_facts: Vec<u64>,
    /// The URL at which each member has answered.
    urls: Vec<(u64, String)>,
}

impl Survey {
    pub fn situation<'a>(&'a self, own: &'a IntegrityFacts) -> Situation<'a> {
        Situation { own, members: &self.members, others: &self.others, ids_without_facts: &self.ids_without_facts }
    }

    /// Empty if the member has not answered.
    pub fn url_of(&self, id: u64) -> &str {
        self.urls.iter().find(|(answering, _)| *answering == id).map_or("", |(_, url)| url)
    }
}

impl Peers {
    pub fn new(client: PeerClient, cluster_id: u64, own_id: u64, config: &Config) -> Peers {
        let timeout = crate::APPLIER_TIMEOUT + config.election_timeout;
        Peers { client, cluster_id, timeout, own_id, is_unopened: false }
    }

    pub async fn survey(&self, members: Vec<Member>) -> Survey {
        let others = members.iter().filter(|member| member.id != self.own_id);
        let answers = join_all(others.map(|member| self.ask_for_facts(member))).await;
        let mut survey = Survey::default();
        for (id, url, facts) in answers.into_iter().flatten() {
            survey.urls.push((id, url));
            match facts {
                Some(facts) => survey.others.push(facts),
                None => survey.ids_without_facts.push(id),
            }
        }
        Survey { members, ..survey }
    }

    async fn ask_for_facts<'a>(&self, member: &'a Member) -> Option<(u64, String, Option<IntegrityFacts>)> {
        let ask = |url: &'a str| async move {
            match self.ask(url, member.id, None, self.timeout).await? {
                Some(IntegrityResponse { facts: None, .. }) => Err(Unanswered::Misdirected { url: url.to_owned() }),
                response => Ok(response.and_then(|response| response.facts)),
            }
        };
        let (url, facts) = peer::ask_member(member, ask).await.ok()?;
        Some((member.id, url.to_owned(), facts))
    }

    pub async fn ask(
        &self,
        url: &str,
        member_id: u64,
        database: Option<DatabaseRequest>,
        timeout: Duration,
    ) -> Result<Option<IntegrityResponse>, RequestError> {
        self.client
            .integrity(
                url,
                &IntegrityRequest {
                    cluster_id: self.cluster_id,
                    member_id,
                    database,
                    sender_id: self.own_id,
                    sender_unopened: self.is_unopened,
                },
                timeout,
            )
            .await
    }
}
