//! Asks a member rather than a URL. A member may have several URLs, and any of them may be silent, or lead to another
//! member by now.

use std::time::Duration;

use futures_util::TryFutureExt;
use futures_util::future::select_ok;
use proto::etcdserverpb::Member;
use proto::quoratepb::MemberReport;
use proto::states::OTHER_CLUSTER;

use super::{PeerClient, RequestError};
use crate::ReportRequest;

/// Why a member has given no answer.
#[derive(Debug, thiserror::Error)]
pub enum Unanswered {
    #[error("it has stopped")]
    Stopped,
    #[error("it has no peer URL")]
    NoUrl,
    #[error("{url} leads to the member {id:x}")]
    OtherMember { url: String, id: u64 },
    #[error("{url}: {OTHER_CLUSTER}, whose ID is {cluster:x}")]
    OtherCluster { url: String, cluster: u64 },
    /// The request has named a member and a cluster, and the receiver has declined it.
    #[error("{url} leads to another member or cluster")]
    Misdirected { url: String },
    #[error(transparent)]
    Request(#[from] RequestError),
}

/// Sends a request to all URLs of a member at once, so that silent ones don't add up. Returns the first answer with its
/// URL, or else the last failure.
pub async fn ask_member<'a, T, F>(member: &'a Member, ask: impl Fn(&'a str) -> F) -> Result<(&'a str, T), Unanswered>
where
    F: Future<Output = Result<T, Unanswered>>,
{
    if member.peer_urls.is_empty() {
        return Err(Unanswered::NoUrl);
    }
    let mut attempts = Vec::new();
    for url in &member.peer_urls {
        attempts.push(Box::pin(ask(url).map_ok(move |answer| (url.as_str(), answer))));
    }
    select_ok(attempts).await.map(|(first, _others)| first)
}

impl PeerClient {
    /// A URL of the member at which this cluster answers. Works with members of etcd too.
    pub async fn find<'a>(&self, member: &'a Member, cluster: u64, timeout: Duration) -> Result<&'a str, Unanswered> {
        let ask = |url: &'a str| async move {
            match self.members(url, timeout).await?.cluster {
                found if found == cluster => Ok(()),
                cluster => Err(Unanswered::OtherCluster { url: url.to_owned(), cluster }),
            }
        };
        ask_member(member, ask).await.map(|(url, ())| url)
    }

    /// The URL at which the member has answered, and its report. A member of etcd has none.
    pub async fn report_of<'a>(
        &self,
        member: &'a Member,
        request: ReportRequest,
        timeout: Duration,
    ) -> Result<(&'a str, Option<MemberReport>), Unanswered> {
        let ask = |url: &'a str| async move {
            match self.report(url, request, timeout).await? {
                Some(report) if report.id != member.id => {
                    Err(Unanswered::OtherMember { url: url.to_owned(), id: report.id })
                }
                report => Ok(report),
            }
        };
        ask_member(member, ask).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each URL behaves as its name says.
    async fn ask(urls: &[&str]) -> Result<String, Unanswered> {
        let member = Member { peer_urls: urls.iter().map(|url| (*url).to_owned()).collect(), ..Member::default() };
        let answer = ask_member(&member, |url| async move {
            match url {
                "silent" => std::future::pending().await,
                "wrong" => Err(Unanswered::Misdirected { url: url.to_owned() }),
                _ => Ok(()),
            }
        });
        answer.await.map(|(url, ())| url.to_owned())
    }

    #[tokio::test]
    async fn one_working_url_is_enough() {
        assert_eq!(ask(&["silent", "wrong", "working"]).await.unwrap(), "working");
        std::assert_matches!(ask(&["wrong"]).await, Err(Unanswered::Misdirected { .. }));
        std::assert_matches!(ask(&[]).await, Err(Unanswered::NoUrl));
    }
}
