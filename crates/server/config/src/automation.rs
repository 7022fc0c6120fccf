//! The flags by which a cluster runs itself: `--join`, `--autopilot` and their companions.

use std::net::IpAddr;
use std::path::PathBuf;

use autopilot::stored::parse_size;

use super::flags::settings::Settings;
use super::flags::{self, Flag};
use super::{Config, ConfigError, Discovery, ProxyMode, Url};

/// A member must not count as dead because of an election.
const DEAD_ELECTION_TIMEOUTS_MIN: u32 = 5;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AutomationConfig {
    /// Empty without `--join`.
    pub join_urls: Vec<Url>,
    pub size: Option<usize>,
    pub cluster_id: Option<u64>,
    pub join_cert: Option<PathBuf>,
    pub join_key: Option<PathBuf>,
    pub join_trusted_ca: Option<PathBuf>,
    pub root_password_file: Option<PathBuf>,
    pub enables_auth: bool,
    /// Also true if `ETCD_ENABLE_AUTH` is ignored. Something else then has to enable authentication.
    pub wants_auth: bool,
    pub repairs_itself: bool,
    pub autopilot: autopilot::Options,
}

impl AutomationConfig {
    /// Whether the member joins as a new one if its log is damaged.
    pub fn can_rejoin(&self) -> bool {
        self.repairs_itself && !self.join_urls.is_empty()
    }
}

pub(super) fn config(s: &Settings) -> Result<AutomationConfig, ConfigError> {
    let path = |flag: Flag<String>| Some(s.get(flag)).filter(|path| !path.is_empty()).map(PathBuf::from);
    let size = Some(s.get(flags::CLUSTER_SIZE)).filter(|size| *size > 0);
    let id = Some(s.get(flags::JOIN_CLUSTER_ID).trim()).filter(|id| !id.is_empty());
    let parse_id = |id: &str| u64::from_str_radix(id.trim_start_matches("0x"), 16);
    let learners = s.get(flags::PERMANENT_LEARNERS).iter().map(|name| name.trim().to_owned());
    let join_urls = s.get(flags::JOIN).to_vec();
    if !join_urls.is_empty() && s.is_given(flags::INITIAL_CLUSTER) && !s.get(flags::INITIAL_CLUSTER).is_empty() {
        return Err(ConfigError::NotCombinable("--join and --initial-cluster"));
    }
    // An unset variable in a script must not make each member a cluster of its own.
    if join_urls.is_empty() && s.is_given(flags::JOIN) {
        return Err(ConfigError::breaks(flags::JOIN, "is empty"));
    }
    Ok(AutomationConfig {
        join_urls,
        size: size
            .map(|size| parse_size(&size.to_string()))
            .transpose()
            .map_err(ConfigError::of(flags::CLUSTER_SIZE))?,
        cluster_id: id
            .map(parse_id)
            .transpose()
            .map_err(|_| ConfigError::breaks(flags::JOIN_CLUSTER_ID, "must have 1 to 16 hexadecimal digits"))?,
        join_cert: path(flags::JOIN_CERT_FILE),
        join_key: path(flags::JOIN_KEY_FILE),
        join_trusted_ca: path(flags::JOIN_TRUSTED_CA_FILE),
        root_password_file: path(flags::ROOT_PASSWORD_FILE),
        enables_auth: s.get(flags::ENABLE_AUTH),
        wants_auth: s.get(flags::ENABLE_AUTH),
        repairs_itself: s.get(flags::AUTO_REPAIR),
        autopilot: autopilot::Options {
            is_enabled: s.get(flags::AUTOPILOT),
            stable_after: s.get(flags::AUTOPILOT_STABLE_AFTER),
            dead_after: s.get(flags::AUTOPILOT_DEAD_AFTER),
            lifts_no_space: s.get(flags::AUTOPILOT_LIFT_NOSPACE),
            permanent_learners: learners.filter(|name| !name.is_empty()).collect(),
            priority: s.is_given(flags::LEADER_PRIORITY).then(|| s.get(flags::LEADER_PRIORITY)),
        },
    })
}

pub(super) fn check(config: &Config) -> Result<(), ConfigError> {
    check_needs(config)?;
    let AutomationConfig { join_urls, size, cluster_id, autopilot, .. } = &config.automation;
    let joins = !join_urls.is_empty();
    let contradictions = [
        (joins && config.discovery != Discovery::Static, "--join and discovery"),
        (joins && config.proxy.mode != ProxyMode::Off, "--join and --proxy"),
        (joins && config.force_new_cluster, "--join and --force-new-cluster"),
        (joins && config.join_existing, "--join and --initial-cluster-state"),
        (size.is_some() && cluster_id.is_some(), "--cluster-size, which founds a cluster, and --join-cluster-id"),
    ];
    if let Some((_, both)) = contradictions.into_iter().find(|(holds, _)| *holds) {
        return Err(ConfigError::NotCombinable(both));
    }
    if joins && config.max_learners <= autopilot.permanent_learners.len() as u64 {
        let rule = "needs a place for a learner beside --permanent-learners; raise --max-learners";
        return Err(ConfigError::breaks(flags::JOIN, rule));
    }
    if autopilot.is_enabled && autopilot.dead_after < config.election_timeout.saturating_mul(DEAD_ELECTION_TIMEOUTS_MIN)
    {
        let rule = format!("must be at least {DEAD_ELECTION_TIMEOUTS_MIN} election timeouts");
        return Err(ConfigError::breaks(flags::AUTOPILOT_DEAD_AFTER, rule));
    }
    let is_nowhere = |url: &&Url| url.host().parse::<IpAddr>().is_ok_and(|address| address.is_unspecified());
    match config.initial_advertise_peer_urls.iter().find(is_nowhere).filter(|_| joins) {
        Some(url) => {
            Err(ConfigError::breaks(flags::JOIN, format!("needs a peer URL that other members can reach, not {url}")))
        }
        None => Ok(()),
    }
}

/// Refuses flags that would have no effect.
fn check_needs(config: &Config) -> Result<(), ConfigError> {
    let (own, usual) = (&config.automation, autopilot::Options::default());
    let (joins, pilot) = (!own.join_urls.is_empty(), &own.autopilot);
    let joins_with_tls = own.join_urls.iter().any(Url::is_tls);
    let needs = [
        (own.size.is_some(), joins, "--cluster-size needs --join"),
        (own.cluster_id.is_some(), joins, "--join-cluster-id needs --join"),
        (own.join_cert.is_some(), joins_with_tls, "--join-cert-file needs --join with https"),
        (own.join_key.is_some(), joins_with_tls, "--join-key-file needs --join with https"),
        (own.join_trusted_ca.is_some(), joins_with_tls, "--join-trusted-ca-file needs --join with https"),
        (
            own.root_password_file.is_some(),
            joins || own.enables_auth,
            "--root-password-file needs --join or --enable-auth",
        ),
        (own.enables_auth, own.root_password_file.is_some(), "--enable-auth needs --root-password-file"),
        (pilot.stable_after != usual.stable_after, pilot.wants_rounds(), "--autopilot-stable-after needs --autopilot"),
        (pilot.dead_after != usual.dead_after, pilot.is_enabled, "--autopilot-dead-after needs --autopilot"),
        (pilot.lifts_no_space, pilot.is_enabled, "--autopilot-lift-nospace needs --autopilot"),
        (
            !pilot.permanent_learners.is_empty(),
            joins || pilot.is_enabled,
            "--permanent-learners needs --join or --autopilot",
        ),
        // Without pre-vote, each hopeless campaign of another member would restart this member's longer wait.
        (pilot.is_arbiter(), config.pre_vote, "--leader-priority=0 needs --pre-vote"),
    ];
    ConfigError::check_needs(&needs)
}
