//! What the clients of three members notice when one member or one link fails.
//!
//! Each round starts [`members`], puts [`clients`] on each of them, lets one of the [`events`] happen, and judges the [`history`]. A
//! lost or repeated write, a stale read or a crash ends the measurement with an error, whichever program it is.

mod clients;
mod events;
mod history;
pub(crate) mod members;

pub use events::Event;

use crate::BoxError;
use crate::cluster::Target;
use crate::table::{self, Figures};
use history::Noticed;
use members::{COUNT, Members, call, insist};
use prost::Message;
use proto::etcdserverpb::{LeaseGrantRequest, RangeRequest, RangeResponse};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use testkit::TempDir;
use testkit::faults::SlowDisk;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// The load runs this long before and after an event.
const MARGIN: Duration = Duration::from_secs(3);
const LEASE_TTL_SECS: i64 = 5;

/// The programs of the three members. The first one leads when the event begins.
struct Mix {
    name: String,
    programs: [PathBuf; COUNT],
}

impl Mix {
    fn alone(target: &Target) -> Mix {
        Mix { name: target.name.clone(), programs: [(); COUNT].map(|()| target.binary.clone()) }
    }

    /// One follower of each kind survives a failure of the leader.
    fn led_by(leader: &Target, other: &Target) -> Mix {
        let programs = [leader, leader, other].map(|target| target.binary.clone());
        Mix { name: format!("{} leads", leader.name), programs }
    }
}

/// Measures each program alone. Returns whether the clients of the first one have seen no error.
pub async fn compare(targets: &[Target], events: &[(&str, Event)], rounds: usize) -> Result<bool, BoxError> {
    let failed = measure(&Vec::from_iter(targets.iter().map(Mix::alone)), events, rounds).await?;
    Ok(failed.first() == Some(&0))
}

/// Mixes the first program with each other one. Returns whether no mix has clearly failed more requests than that one alone.
pub async fn mix(targets: &[Target], events: &[(&str, Event)], rounds: usize) -> Result<bool, BoxError> {
    let [ours, others @ ..] = targets else { return Err("give at least one --server".into()) };
    let mut is_no_worse = true;
    for other in others {
        let mixes = [Mix::alone(other), Mix::led_by(other, ours), Mix::led_by(ours, other)];
        let failed = measure(&mixes, events, rounds).await?;
        // Where a lost write has no proof, as many fail as with the other program alone. That number varies with the time of
        // the election, which is random, between one and two timeouts.
        is_no_worse &= failed.iter().all(|count| *count <= failed[0] + failed[0] / 2);
    }
    Ok(is_no_worse)
}

/// Prints a table for each event. Returns the number of failed requests of each mix, over all events.
async fn measure(mixes: &[Mix], events: &[(&str, Event)], rounds: usize) -> Result<Vec<usize>, BoxError> {
    crate::system::check_own_network()?;
    let columns = Vec::from_iter(mixes.iter().map(|mix| Target { name: mix.name.clone(), binary: PathBuf::new() }));
    let mut failed = vec![0; mixes.len()];
    for (title, event) in events {
        let mut results = vec![Vec::new(); mixes.len()];
        for _ in 0..rounds {
            for (mix, results) in mixes.iter().zip(&mut results) {
                results.push(round(mix, *event).await.map_err(|why| format!("{title}, {}: {why}", mix.name))?);
            }
        }
        let figures = Vec::from_iter(results.iter().map(|rounds| figures(rounds, *event)));
        table::print(title, &Vec::from_iter(&columns), &figures);
        for ((mix, rounds), failed) in mixes.iter().zip(&results).zip(&mut failed) {
            for (error, count) in errors(rounds) {
                println!("    {}: {count} times {error}", mix.name);
                *failed += count;
            }
        }
    }
    mixes.iter().zip(&failed).for_each(|(mix, failed)| println!("{}: {failed} requests failed in all", mix.name));
    Ok(failed)
}

fn errors(rounds: &[Noticed]) -> BTreeMap<&str, usize> {
    let mut sums = BTreeMap::new();
    for (error, count) in rounds.iter().flat_map(|round| &round.errors) {
        *sums.entry(error.as_str()).or_default() += count;
    }
    sums
}

fn figures(rounds: &[Noticed], event: Event) -> Figures {
    let millis = |time: fn(&Noticed) -> Duration| rounds.iter().map(move |round| time(round).as_secs_f64() * 1e3);
    let mut figures = vec![
        ("failed in a round, mean", errors(rounds).values().sum::<usize>() as f64 / rounds.len() as f64),
        ("slowest ms, median", table::median(millis(|round| round.slowest).collect())),
        ("slowest ms, worst round", millis(|round| round.slowest).fold(0.0, f64::max)),
    ];
    if event == Event::CutOff {
        figures.push((
            "its renewals end after ms",
            table::median(millis(|round| round.slowest_renewal_in_outage).collect()),
        ));
    }
    figures
}

async fn round(mix: &Mix, event: Event) -> Result<Noticed, BoxError> {
    let folder = TempDir::new("bench-slow-disk");
    let disk = SlowDisk::create(&folder.path().join("leader"))?;
    let mut members = Members::new(&mix.programs.each_ref().map(|program| program.as_path()))?;
    if event == Event::Stall {
        members.cluster[events::LEADER].wrap(disk.command());
    }
    members.start().await?;
    let (stop, stopped) = watch::channel(false);
    let mut load = JoinSet::new();
    for member in 0..COUNT {
        call(0, "Lease/LeaseGrant", &LeaseGrantRequest { ttl: LEASE_TTL_SECS, id: clients::lease_of(member) }).await?;
        load.spawn(clients::run(member, stopped.clone()));
    }
    sleep(MARGIN).await;
    if members.leader().await? != 0 {
        return Err("the leader has changed without an event".into());
    }
    let began = Instant::now();
    let outages = event.happen(&mut members, &disk).await?;
    sleep(MARGIN).await;
    stop.send(true)?;
    let requests = load.join_all().await.concat();
    event.survivors().try_for_each(|member| members.cluster[member].check_not_ended())?;
    let all = RangeRequest { key: clients::KEY_PREFIX.into(), range_end: "\0".into(), ..RangeRequest::default() };
    let stored = RangeResponse::decode(insist(async || call(events::SURVIVOR, "KV/Range", &all).await).await?)?;
    history::check(&requests, &stored.kvs)?;
    Ok(history::noticed(&requests, began, &outages))
}
