//! Whether the old cluster can still take writes beside a restored one. This module has no files, clock or network.

use proto::etcdserverpb::Member;

/// What is known of the old cluster.
pub struct OldCluster {
    /// All who may have a vote. If nobody can tell, there are more of them than `voters`.
    pub candidates: Vec<Member>,
    /// The lowest number of voters that it may have.
    pub voters: usize,
}

impl OldCluster {
    pub fn of_running(members: Vec<Member>) -> OldCluster {
        let candidates: Vec<Member> = members.into_iter().filter(|member| !member.is_learner).collect();
        OldCluster { voters: candidates.len(), candidates }
    }

    /// A backup's list may be a day old, so a spare may have got a vote since, and the size may have been lowered.
    pub fn guessed(in_directory: Vec<Member>, in_backup: &[Member], sizes: impl Iterator<Item = usize>) -> OldCluster {
        let voted = Some(in_backup.iter().filter(|member| !member.is_learner).count()).filter(|count| *count > 0);
        let voters = sizes.chain(voted).min().unwrap_or(in_directory.len());
        let others = in_backup.iter().filter(|member| !is_among(member, &in_directory)).cloned().collect();
        OldCluster { candidates: [in_directory, others].concat(), voters }
    }

    /// Fails with those who may still run, unless a majority is stopped or gone. Members are known by their peer URLs,
    /// because a new machine may have the name of an old one that still runs.
    pub fn check(&self, stopped: &[Member], gone: &[String]) -> Result<(), Vec<&Member>> {
        let may_run = |member: &&Member| !is_among(member, stopped) && !gone.contains(&autopilot::name_of(member));
        let survivors: Vec<&Member> = self.candidates.iter().filter(may_run).collect();
        let has_majority = self.voters.saturating_sub(survivors.len()) >= autopilot::majority(self.voters);
        if has_majority { Ok(()) } else { Err(survivors) }
    }
}

pub fn is_among(member: &Member, others: &[Member]) -> bool {
    others.iter().any(|other| other.peer_urls.iter().any(|url| member.peer_urls.contains(url)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(set: u32) -> Vec<Member> {
        let member = |n| Member { name: format!("m{n}"), peer_urls: vec![format!("u{n}")], ..Member::default() };
        (0..6).filter(|n| set >> n & 1 == 1).map(member).collect()
    }

    #[test]
    fn no_majority_of_any_possible_voters_survives() {
        let mut allowed = 0;
        for (voters, stopped) in (1..64_u32).flat_map(|voters| (0..64).map(move |stopped| (voters, stopped))) {
            let size = voters.count_ones();
            let is_safe = (voters & stopped).count_ones() > size / 2;
            assert_eq!(OldCluster::of_running(members(voters)).check(&members(stopped), &[]).is_ok(), is_safe);
            let guessed = OldCluster::guessed(members(0b111100), &members(0b000111), [size as usize].into_iter());
            let is_allowed = guessed.check(&members(stopped), &[]).is_ok();
            assert!(is_safe || !is_allowed, "{voters:b} {stopped:b}");
            allowed += usize::from(is_allowed);
        }
        assert!(allowed > 0);
    }

    #[test]
    fn a_new_machine_with_an_old_name_stops_nobody() {
        let moved = |member: Member| Member { peer_urls: vec![format!("new {}", member.name)], ..member };
        let new: Vec<Member> = members(0b111).into_iter().map(moved).collect();
        let old = OldCluster::guessed(new.clone(), &members(0b111), [3].into_iter());
        assert_eq!(old.check(&new, &["m0".into()]), Err(members(0b110).iter().collect()));
        assert_eq!(old.check(&new, &["m0".into(), "m2".into()]), Ok(()));
    }
}
