//! Conclusions from the facts that all rules share: which members run, which one leads, and which are cut off.

use proto::etcdserverpb::{AlarmMember, AlarmType, Member};
use proto::quoratepb::link_facts::Cause;
use proto::quoratepb::member_facts::Detail;
use proto::quoratepb::{Attempt, ClusterFacts, FailedEndpoint, IntegrityFacts, LinkFacts, MemberFacts, SizeFacts};
use proto::states::Readiness;

use crate::facts::EndpointCheck;
use crate::finding::shown;
use crate::readiness;

pub(crate) struct Cluster<'a> {
    pub members: &'a [Member],
    /// The facts of the current members. Removed members are left out.
    facts: Vec<&'a MemberFacts>,
    pub leader: Option<u64>,
    pub failed_endpoints: &'a [FailedEndpoint],
    pub endpoint_checks: &'a [EndpointCheck],
    pub split_endpoints: &'a [String],
    pub split_has_other_id: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Request {
    Write,
    Read,
}

impl<'a> Cluster<'a> {
    pub fn of(all: &'a ClusterFacts) -> Cluster<'a> {
        let facts = all.facts.iter().filter(|facts| all.members.iter().any(|member| member.id == facts.id)).collect();
        let mut cluster = Cluster {
            members: &all.members,
            facts,
            leader: None,
            failed_endpoints: &all.failed_endpoints,
            endpoint_checks: &all.trials,
            split_endpoints: &all.split_endpoints,
            split_has_other_id: all.split_has_other_id,
        };
        let newest = cluster.reporting().filter(|facts| facts.leader != 0).max_by_key(|facts| facts.term);
        // Followers still name a leader for an election timeout after it has stopped.
        let has_ended = |id: &u64| !cluster.is_running(*id) && cluster.links_to(*id).next().is_some();
        // A leader keeps working over its open connections, even if TLS handshakes fail because of a certificate or their size.
        let fails_only_handshakes = |id: &u64| {
            let mut open = cluster.links_to(*id).filter(|(_, link)| link.has_old_connection);
            open.any(|(_, link)| {
                link.drops_large_packets || matches!(link.cause(), Cause::OwnCertificate | Cause::OtherCertificate)
            })
        };
        cluster.leader = newest.map(|facts| facts.leader).filter(|id| !has_ended(id) || fails_only_handshakes(id));
        cluster
    }

    pub fn facts_of(&self, id: u64) -> Option<&'a MemberFacts> {
        self.facts.iter().copied().find(|facts| facts.id == id)
    }

    /// The members that have reported at least their status.
    pub fn reporting(&self) -> impl Iterator<Item = &'a MemberFacts> {
        self.facts.iter().copied().filter(|facts| facts.detail() >= Detail::Status)
    }

    /// All links between members, each with the member that has tried it.
    pub fn links(&self) -> impl Iterator<Item = (u64, &'a LinkFacts)> {
        let links = self.reporting().flat_map(|facts| facts.links.iter().map(|link| (facts.id, link)));
        links.filter(|(_, link)| self.members.iter().any(|member| member.id == link.to))
    }

    pub fn links_to(&self, id: u64) -> impl Iterator<Item = (u64, &'a LinkFacts)> {
        self.links().filter(move |(_, link)| link.to == id)
    }

    /// Whether it has answered anybody.
    pub fn is_running(&self, id: u64) -> bool {
        self.facts_of(id).is_some_and(|facts| facts.detail() > Detail::Nothing)
            || self.links_to(id).any(|(_, link)| !link.has_failed())
    }

    /// Whether it runs, but knows nothing of the leader that the others have.
    pub fn is_cut_off(&self, id: u64) -> bool {
        self.leader.is_some() && self.reporting().any(|facts| facts.id == id && facts.leader == 0)
    }

    pub fn integrity_of(&self, id: u64) -> Option<&'a IntegrityFacts> {
        self.facts_of(id)?.integrity.as_ref()
    }

    /// Whether it runs, but has left the cluster because its files are gone.
    pub fn has_lost_directory(&self, id: u64) -> bool {
        self.integrity_of(id).is_some_and(|facts| !facts.lost_directory.is_empty())
    }

    pub fn is_up(&self, id: u64) -> bool {
        self.is_running(id) && !self.is_cut_off(id) && !self.has_lost_directory(id)
    }

    pub fn voters(&self) -> usize {
        self.members.iter().filter(|member| !member.is_learner).count()
    }

    pub fn voters_up(&self) -> usize {
        let voters = self.members.iter().filter(|member| !member.is_learner);
        voters.filter(|voter| self.is_up(voter.id) && !self.has_wrong_responder(voter.id)).count()
    }

    pub fn majority(&self) -> usize {
        autopilot::majority(self.voters())
    }

    pub fn is_voter(&self, id: u64) -> bool {
        self.members.iter().any(|member| member.id == id && !member.is_learner)
    }

    /// The active alarms of this kind. A member that lags may still list alarms that have been cleared.
    pub fn alarms(&self, kind: AlarmType) -> impl Iterator<Item = &'a AlarmMember> {
        let newest = self.reporting().max_by_key(|facts| facts.applied_index);
        newest.into_iter().flat_map(|facts| &facts.alarms).filter(move |alarm| alarm.alarm() == kind)
    }

    pub fn size(&self) -> Option<&'a SizeFacts> {
        let told = self.reporting().filter_map(|facts| Some((facts.applied_index, facts.size.as_ref()?)));
        told.max_by_key(|(applied_index, _)| *applied_index).map(|(_, size)| size)
    }

    /// The attempts that members have made themselves and those that a client has made, each with the member's ID.
    pub fn attempts(&self, request: Request) -> impl Iterator<Item = (u64, &'a Attempt)> {
        let own = self.reporting().map(|facts| (facts.id, &facts.write, &facts.read));
        let of_client = self.endpoint_checks.iter().map(|check| (check.member_id, &check.write, &check.read));
        // That alarm refuses reads on purpose.
        let is_failure_expected = request == Request::Read && self.alarms(AlarmType::Corrupt).next().is_some();
        let pick = move |(id, write, read): (u64, &'a Option<Attempt>, &'a Option<Attempt>)| {
            let attempt = if request == Request::Write { write } else { read };
            attempt
                .as_ref()
                .filter(|attempt| !is_failure_expected || !attempt.has_failed())
                .map(|attempt| (id, attempt))
        };
        own.chain(of_client).filter_map(pick)
    }

    /// Whether it is up, and no request has failed there.
    pub fn works(&self, id: u64) -> bool {
        let mut attempts = self.attempts(Request::Write).chain(self.attempts(Request::Read));
        self.is_up(id)
            && !self.has_wrong_responder(id)
            && attempts.all(|(tried, attempt)| tried != id || !attempt.has_failed())
    }

    /// Whether something answers at its URL, but nobody has reached the member itself.
    pub fn has_wrong_responder(&self, id: u64) -> bool {
        let has_told_status = self.reporting().any(|facts| facts.id == id);
        !has_told_status && self.links_to(id).next().is_some() && self.links_to(id).all(|(_, link)| link.has_failed())
    }

    /// Whether only a member of another cluster answers at its peer URL.
    pub fn is_url_taken_by_other_cluster(&self, id: u64) -> bool {
        !self.is_running(id) && self.links_to(id).any(|(_, link)| link.leads_to_other_cluster())
    }

    /// Whether a link between this member and another one that is up fails, for all packets or for large ones.
    pub fn has_bad_link(&self, id: u64) -> bool {
        let is_bad = |link: &LinkFacts| link.has_failed() || link.drops_large_packets;
        let mut links = self.links().filter(|(from, link)| self.is_up(*from) && self.is_up(link.to));
        links.any(|(from, link)| (from == id || link.to == id) && is_bad(link))
    }

    fn voters_working(&self) -> usize {
        self.members.iter().filter(|member| !member.is_learner && self.works(member.id)).count()
    }

    pub fn failures_tolerated(&self) -> usize {
        autopilot::readiness::failures_tolerated(&readiness::rows(self)).unwrap_or(0)
    }

    /// Whether a command that needs a majority can work.
    pub fn can_commit(&self) -> bool {
        self.leader.is_some() && self.voters_working() >= self.majority()
    }

    /// Whether the other voters form a working majority, and none of them knows of a fault in its data. Any advice that
    /// discards a member's data must check this first, so that a good copy remains.
    pub fn can_do_without(&self, id: u64) -> bool {
        let mut rows = readiness::rows(self);
        for (member, row) in self.members.iter().zip(&mut rows) {
            if member.id == id || self.integrity_of(member.id).is_some_and(|facts| facts.disputed) {
                row.set_readiness(Readiness::NotReady("its data may be wrong"));
            }
        }
        self.split_endpoints.is_empty() && autopilot::readiness::failures_tolerated(&rows).is_some()
    }

    pub fn name(&self, id: u64) -> String {
        let member = self.members.iter().find(|member| member.id == id && !member.name.is_empty());
        member.map_or_else(|| format!("{id:x}"), |member| shown(member.name.as_bytes()))
    }

    pub fn names(&self, ids: impl IntoIterator<Item = u64>) -> String {
        let mut names: Vec<String> = ids.into_iter().map(|id| self.name(id)).collect();
        names.sort();
        names.dedup();
        names.join(", ")
    }
}
