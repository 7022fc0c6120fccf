//! What gets worse, and in which steps.

use crate::BoxError;

/// One thing that gets worse.
#[derive(Clone, Debug)]
pub struct Curve {
    pub name: String,
    /// Curves of the same group share a picture.
    pub group: &'static str,
    pub fault: FaultKind,
    /// What the values of the steps mean.
    pub unit: &'static str,
    /// From the mildest to the worst.
    pub steps: &'static [u64],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    SlowDisks(Disks),
    RoundTrip,
    LostPackets,
    /// The links from the leader to these members flap.
    Flapping(&'static [usize]),
    CpuQuota,
    BusyNeighbour,
    MemoryLimit,
    FreeSpace,
    Crowd(CrowdKind),
    StarvedStart,
    DistantRestart,
    SlowNewcomer,
}

/// Which disks are slow, and what else happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disks {
    /// Member 0 leads at first.
    pub slow_members: &'static [usize],
    pub in_bursts: bool,
    pub kills_leader: bool,
    pub halves_timeouts: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrowdKind {
    Tls,
    Logins,
    Watchers,
    /// They are connected to all members, which are then killed and started again.
    Returning,
}

impl FaultKind {
    /// Whether an experiment uses all the CPU time that it can get, so that no other may run beside it.
    pub fn needs_whole_machine(self) -> bool {
        matches!(self, FaultKind::BusyNeighbour | FaultKind::Crowd(_) | FaultKind::SlowNewcomer)
    }
}

const SYNC_MS: &[u64] = &[10, 100, 300, 500, 1000, 1500, 2000, 3000];
const PERIOD_MS: &[u64] = &[500, 1000, 2000, 3000, 5000, 10_000];
const CROWD_SIZES: &[u64] = &[100, 300, 1000, 3000, 10_000];

pub fn all() -> Vec<Curve> {
    use FaultKind::*;
    let others: [(&str, &str, FaultKind, &str, &[u64]); 15] = [
        ("network", "round-trip", RoundTrip, "round trip, ms", &[10, 50, 100, 200, 350, 500]),
        ("network", "lost-packets", LostPackets, "lost packets, %", &[1, 2, 5, 10, 15, 20, 30, 40]),
        ("network", "flapping-link", Flapping(&[1]), "period, ms", PERIOD_MS),
        ("network", "flapping-leader", Flapping(&[1, 2]), "period, ms", PERIOD_MS),
        ("resources", "cpu-quota", CpuQuota, "millicores per member", &[160, 40, 20, 10, 7, 5, 3, 2, 1]),
        ("resources", "busy-neighbour", BusyNeighbour, "busy threads", &[4, 32, 128, 256, 512, 2048]),
        ("resources", "memory-limit", MemoryLimit, "MiB per member", &[256, 128, 64, 48, 32, 24, 16, 12, 8, 4]),
        ("space", "free-space", FreeSpace, "free KiB", &[65_536, 16_384, 4096, 1024, 256, 0]),
        ("crowds", "crowd-tls", Crowd(CrowdKind::Tls), "TLS clients", CROWD_SIZES),
        ("crowds", "crowd-logins", Crowd(CrowdKind::Logins), "logins", CROWD_SIZES),
        ("crowds", "crowd-watchers", Crowd(CrowdKind::Watchers), "resuming watchers", CROWD_SIZES),
        ("starts", "start-starved", StarvedStart, "millicores per member", &[320, 160, 80, 40, 20, 14]),
        ("starts", "start-slow-link", DistantRestart, "round trip, ms", &[100, 350, 500, 700, 1100, 1500]),
        ("starts", "start-slow-disk", SlowNewcomer, "sync, ms", &[10, 100, 300, 500, 1000]),
        ("starts", "start-crowd", Crowd(CrowdKind::Returning), "returning clients", CROWD_SIZES),
    ];
    let others = others.map(|(group, name, fault, unit, steps)| Curve { name: name.into(), group, fault, unit, steps });
    disk_curves().into_iter().chain(others).collect()
}

fn disk_curves() -> Vec<Curve> {
    let mut curves = Vec::new();
    for (group, halves_timeouts) in [("disks", false), ("halved", true)] {
        for (variant, in_bursts, kills_leader) in
            [("", false, false), ("-bursts", true, false), ("-kill", false, true), ("-bursts-kill", true, true)]
        {
            for (whose, slow_members) in [("all", &[0, 1, 2][..]), ("followers", &[1, 2]), ("leader", &[0])] {
                let fault = FaultKind::SlowDisks(Disks { slow_members, in_bursts, kills_leader, halves_timeouts });
                let name = format!("{group}-{whose}{variant}");
                curves.push(Curve { name, group, fault, unit: "sync, ms", steps: SYNC_MS });
            }
        }
    }
    curves
}

/// The curves that match a name or `PREFIX*` among the patterns. Without patterns, these are all curves.
pub fn select(patterns: &[&str]) -> Result<Vec<Curve>, BoxError> {
    let matches = |pattern: &str, curve: &Curve| crate::pattern::matches(pattern, &curve.name);
    let mut curves = all();
    if let Some(unknown) = patterns.iter().find(|pattern| !curves.iter().any(|curve| matches(pattern, curve))) {
        return Err(format!("there is no curve {unknown}; --list names them").into());
    }
    curves.retain(|curve| patterns.is_empty() || patterns.iter().any(|pattern| matches(pattern, curve)));
    Ok(curves)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_selects_one_curve() {
        for curve in all() {
            assert_eq!(select(&[&curve.name]).unwrap().len(), 1, "{}", curve.name);
        }
    }

    #[test]
    fn a_pattern_selects_by_prefix_and_a_typo_is_refused() {
        assert_eq!(select(&["crowd-*", "crowd-tls"]).unwrap().len(), 3);
        assert_eq!(select(&[]).unwrap().len(), all().len());
        assert!(select(&["crowd-*", "crowd"]).is_err());
    }
}
