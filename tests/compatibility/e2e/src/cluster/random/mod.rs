//! Random log entries of all kinds in a cluster with members of two programs, which lead in turn. After each round, the
//! databases of all members must be equal. Unlike HashKV, this includes users, leases, alarms, members and versions,
//! and reports what differs.

mod actions;
mod contents;
mod forward;
mod members;

use super::mixed::Program;
use crate::BoxError;
use crate::cluster::keep_logs;
pub use actions::KnownDifferences;
use actions::RequestGenerator;
use client::methods;
use contents::Contents;
use members::{RandomCluster, limited};
use proto::etcdserverpb::{HashRequest, StatusRequest};
use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// The number of permanent members.
const SIZE: usize = 3;
/// How long members may take to reach the same index and to finish their compactions.
const SETTLE: Duration = Duration::from_mins(1);
const PAUSE: Duration = Duration::from_millis(100);
/// A difference counts if it was found this many times in a row: etcd writes some records shortly after their entry.
const SEEN: usize = 3;
/// The number of requests and of differences to print.
const LINES: usize = 40;
/// The maximum length of a printed line. The file has the whole line.
const LINE_BYTES: usize = 300;

/// The methods that must succeed in a run.
const REQUIRED: [&str; 10] = [
    "Put",
    "DeleteRange",
    "Txn",
    "Compact",
    "LeaseGrant",
    "UserAdd",
    "RoleAdd",
    "UserGrantRole",
    "RoleGrantPermission",
    "Alarm",
];
/// The number of rounds that a run may add until they all have.
pub const EXTRA_ROUNDS_MAX: u32 = 30;

/// The options of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// For output.
    pub name: String,
    pub programs: [Program; 2],
    pub known_differences: KnownDifferences,
    pub rounds: u32,
    /// The number of requests per round.
    pub requests: usize,
    pub seed: u64,
    pub port: u16,
}

/// Runs all rounds. Returns an error at the first difference.
pub async fn run(options: &Options) -> Result<(), BoxError> {
    // Either one or two members run the first program.
    let kinds = [0, 1, usize::try_from(options.seed % 2)?];
    let mut cluster =
        RandomCluster::form(options.programs.clone(), &kinds[..SIZE], options.port, &options.name).await?;
    let mut generator = RequestGenerator::new(options.seed, options.known_differences);
    let played = play(options, &mut cluster, &mut generator).await;
    if played.is_err() {
        let journal = &generator.journal;
        println!("--- last of {} steps:", journal.len());
        for line in &journal[journal.len().saturating_sub(LINES)..] {
            println!("    {}", &line[..line.floor_char_boundary(LINE_BYTES)]);
        }
        std::fs::write(cluster.scratch.path().join("steps.log"), journal.join("\n"))?;
        keep_logs(cluster.scratch.path());
    }
    played
}

async fn play(
    options: &Options,
    cluster: &mut RandomCluster,
    generator: &mut RequestGenerator,
) -> Result<(), BoxError> {
    generator.make_root(cluster).await?;
    for number in 1..=options.rounds + EXTRA_ROUNDS_MAX {
        if number > options.rounds && generator.succeeded.has_all(&REQUIRED) {
            break;
        }
        let begun = Instant::now();
        let outcome = round(options, cluster, generator).await;
        let (index, leader) = outcome.map_err(|failure| format!("seed {}, round {number}: {failure}", options.seed))?;
        let seconds = begun.elapsed().as_secs_f64();
        println!(
            "    round {number}: {} equal at index {index}, led by {leader}, {seconds:.1} s",
            cluster.names().join(" ")
        );
    }
    generator.succeeded.require(&REQUIRED)
}

/// Returns the index at which all members were equal, and the name of the leader.
async fn round(
    options: &Options,
    cluster: &mut RandomCluster,
    generator: &mut RequestGenerator,
) -> Result<(u64, String), BoxError> {
    cluster.end_alarms().await?;
    generator.next_round();
    let leader = change_leader(cluster, generator).await?;
    let newcomer = come_or_go(cluster, generator).await?;
    for _ in 0..options.requests {
        generator.next(cluster).await?;
    }
    cluster.members.check_none_ended()?;
    if generator.random().random_ratio(1, 4) {
        let index = cluster.members.keys().copied().choose(generator.random()).unwrap_or_default();
        let killed = generator.random().random();
        generator.note(format!("restart of {}, killed: {killed}", cluster.members[index].process.name));
        cluster.restart(index, killed).await?;
    }
    if let Some(index) = newcomer {
        generator.note(format!("promotion of {}", cluster.members[index].process.name));
        cluster.promote(index).await?;
    }
    let index = same_contents(cluster).await?;
    cluster.members.check_none_ended()?;
    Ok((index, leader))
}

/// Makes a member of the other program the leader.
async fn change_leader(cluster: &RandomCluster, generator: &mut RequestGenerator) -> Result<String, BoxError> {
    let before = cluster.members[cluster.leader().await?].kind;
    let others = cluster.voters().into_iter().filter(|index| cluster.members[*index].kind != before);
    let index = others.choose(generator.random()).ok_or("one program is missing")?;
    cluster.lead(index).await?;
    let name = cluster.members[index].process.name.clone();
    generator.note(format!("{name} leads"));
    Ok(name)
}

/// In every other round, adds a member as a learner, or removes one if there is one more than usual.
async fn come_or_go(cluster: &mut RandomCluster, generator: &mut RequestGenerator) -> Result<Option<usize>, BoxError> {
    if cluster.members.len() > SIZE {
        let of = |kind| cluster.members.values().filter(|member| member.kind == kind).count();
        let may_go: Vec<usize> =
            cluster.voters().into_iter().filter(|index| of(cluster.members[*index].kind) > 1).collect();
        let index = *may_go.choose(generator.random()).ok_or("no member can be removed")?;
        generator.note(format!("{} goes", cluster.members[index].process.name));
        cluster.leave(index).await?;
        return Ok(None);
    }
    if generator.random().random_ratio(1, 2) {
        return Ok(None);
    }
    let kind = generator.random().random_range(0..2);
    let index = cluster.join(kind).await?;
    generator.note(format!("{} joined as a learner", cluster.members[index].process.name));
    Ok(Some(index))
}

/// Waits until all members have applied the same entries. Returns an error if their databases differ.
async fn same_contents(cluster: &RandomCluster) -> Result<u64, BoxError> {
    let (deadline, mut seen) = (Instant::now() + SETTLE, 0);
    loop {
        let contents = match take_all(cluster).await {
            Ok(contents) => contents,
            // The token may be invalid since a restart or a change of users.
            Err(_) if Instant::now() < deadline => {
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            Err(failure) => return Err(failure),
        };
        let indexes: Vec<u64> = contents.iter().map(Contents::applied_index).collect();
        let is_still = indexes.windows(2).all(|pair| pair[0] == pair[1]) && !contents.iter().any(Contents::is_sweeping);
        if is_still {
            let found = contents::differences(&contents);
            seen = if found.is_empty() { 0 } else { seen + 1 };
            let have_one_hash = contents.windows(2).all(|pair| pair[0].conf_state() == pair[1].conf_state());
            if found.is_empty() && (!have_one_hash || same_hashes(cluster).await.unwrap_or_default()) {
                return Ok(indexes[0]);
            }
            if seen >= SEEN {
                let lines: Vec<String> = found.iter().take(LINES).map(|one| format!("\n    {one}")).collect();
                let (members, index) = (cluster.names().join(", "), indexes[0]);
                return Err(format!("{members} differ at index {index}:{}", lines.concat()).into());
            }
        }
        if Instant::now() > deadline {
            return Err(format!("members do not reach the same index or hash: {indexes:?}").into());
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn take_all(cluster: &RandomCluster) -> Result<Vec<Contents>, BoxError> {
    let mut taking = JoinSet::new();
    for (index, member) in cluster.members.iter() {
        let (client, file) = (limited(&member.client), cluster.scratch.path().join(format!("{index}.db")));
        let name = member.process.name.clone();
        taking.spawn(async move {
            let taken = Contents::take(&client, &file).await;
            taken.map(|contents| (file, contents)).map_err(|failure| format!("snapshot of {name}: {failure}"))
        });
    }
    let mut taken = Vec::new();
    while let Some(contents) = taking.join_next().await {
        taken.push(contents??);
    }
    taken.sort_by(|one, other| one.0.cmp(&other.0));
    Ok(taken.into_iter().map(|(_, contents)| contents).collect())
}

/// Whether the hashes that the members report are equal, which `etcdctl` and monitoring use.
async fn same_hashes(cluster: &RandomCluster) -> Result<bool, BoxError> {
    let mut hashes = Vec::new();
    for member in cluster.members.values().filter(|member| !member.is_learner) {
        let before = limited(&member.client).call(&methods::STATUS, StatusRequest {}).await?.raft_applied_index;
        let hash = limited(&member.client).call(&methods::HASH, HashRequest {}).await?.hash;
        hashes.push((before, hash));
    }
    Ok(hashes.windows(2).all(|pair| pair[0] == pair[1]))
}
