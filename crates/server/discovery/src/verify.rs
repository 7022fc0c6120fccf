//! Checks the members at the first start. The error texts are etcd's.

use std::collections::BTreeSet;

use datadir::boot::BootError;
use resolver::StubResolver;

use super::{DiscoveryError, UrlError, urls};
use config::{Config, InitialCluster, Url};

/// Checks the members of a new cluster: this member must be among them with the URLs that it advertises, and no URL may
/// occur twice.
pub(super) async fn check_new(
    config: &Config,
    cluster: &InitialCluster,
    resolver: &StubResolver,
) -> Result<(), DiscoveryError> {
    let own = own_urls(config, cluster)?;
    if let Err(why) = urls::check_same(resolver, &config.initial_advertise_peer_urls, own).await {
        return Err(mismatch(config, own, why));
    }
    Ok(no_duplicates("initial", cluster)?)
}

/// Checks the members of an existing cluster. The URLs of this member are not compared, because the cluster has its own
/// record of them.
pub(super) fn check_existing(config: &Config, cluster: &InitialCluster) -> Result<(), BootError> {
    own_urls(config, cluster)?;
    no_duplicates("initial", cluster)
}

/// Fails if a URL occurs twice. `kind` is `initial` or `discovery`.
pub(super) fn no_duplicates(kind: &'static str, cluster: &InitialCluster) -> Result<(), BootError> {
    let all: Vec<&Url> = cluster.values().flatten().collect();
    if all.iter().collect::<BTreeSet<_>>().len() == all.len() {
        return Ok(());
    }
    Err(BootError::DuplicateUrl { kind, cluster: show(cluster) })
}

/// The members in the form of `--initial-cluster`, sorted by name.
pub(super) fn show(cluster: &InitialCluster) -> String {
    let parts = cluster.iter().flat_map(|(name, urls)| urls.iter().map(move |url| format!("{name}={url}")));
    parts.collect::<Vec<_>>().join(",")
}

fn own_urls<'a>(config: &Config, cluster: &'a InitialCluster) -> Result<&'a [Url], BootError> {
    let own = cluster.get(&config.name).map(Vec::as_slice);
    own.ok_or_else(|| BootError::NameNotInCluster { name: config.name.clone() })
}

/// Explains how the URLs differ: lists those that only one side has, or says why apparently equal ones do not match.
fn mismatch(config: &Config, own: &[Url], why: UrlError) -> DiscoveryError {
    let strings = |urls: &[Url]| urls.iter().map(ToString::to_string).collect::<BTreeSet<_>>();
    let named = |urls: &mut dyn Iterator<Item = &String>| {
        urls.map(|url| format!("{}={url}", config.name)).collect::<Vec<_>>().join(",")
    };
    let own = strings(own);
    let advertised = strings(&config.initial_advertise_peer_urls);
    let list = |urls: &mut dyn Iterator<Item = &String>| urls.cloned().collect::<Vec<_>>().join(",");
    let missing = named(&mut own.difference(&advertised));
    if !missing.is_empty() {
        let advertised = list(&mut advertised.iter());
        return BootError::NotAdvertised { missing, advertised, why: why.to_string() }.into();
    }
    let missing = list(&mut advertised.difference(&own));
    let all = named(&mut advertised.iter());
    if !missing.is_empty() {
        return BootError::NotInCluster { advertised: missing, cluster: all }.into();
    }
    DiscoveryError::Unmatched { advertised: list(&mut advertised.iter()), cluster: all, source: Box::new(why) }
}
