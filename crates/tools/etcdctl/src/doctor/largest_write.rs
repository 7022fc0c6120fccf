//! Has the members check whether their links carry the largest write. They do so only for a check of readiness, because
//! the facts for a diagnosis are also gathered at each scrape of the metrics.

use std::time::Duration;

use client::methods;
use proto::quoratepb::member_facts::Detail;
use proto::quoratepb::{ClusterFacts, ReadinessRequest};
use tokio::time::Instant;

use super::endpoint::Answer;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Marks the links that lose it. The check writes to the log, so the cluster must be able to commit.
pub async fn try_links(facts: &mut ClusterFacts, answers: &[(String, Answer)]) {
    let tells_links = |id: u64| facts.facts.iter().any(|told| told.id == id && told.detail() == Detail::All);
    if facts.members.iter().filter(|member| tells_links(member.id)).count() < 2 {
        return;
    }
    let is_voter = |id: u64| facts.members.iter().any(|member| member.id == id && !member.is_learner);
    let asked = answers.iter().find(|(_, answer)| tells_links(answer.member_id) && is_voter(answer.member_id));
    let response = match asked {
        Some((_, answer)) => {
            let client = answer.client.until(Some(Instant::now() + TIMEOUT));
            client.call(&methods::READINESS, ReadinessRequest {}).await.map_err(|error| error.to_string())
        }
        None => Err("that needs a voter of Quorate as an endpoint".to_owned()),
    };
    let rows = match response {
        Ok(response) => response.members,
        Err(why) => return facts.untried.push(format!("whether the links carry the largest write ({why})")),
    };
    for row in rows {
        let told = facts.facts.iter_mut().filter(|told| row.member.as_ref().is_some_and(|member| member.id == told.id));
        for link in told.flat_map(|told| &mut told.links) {
            link.drops_large_packets |= row.lossy_links.contains(&link.to);
        }
    }
}
