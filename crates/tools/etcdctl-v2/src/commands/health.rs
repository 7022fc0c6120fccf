//! `cluster-health`

use std::time::Duration;

use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, print};
use ctl_common::signals::wait_for_interrupt;
use serde_json::Value;

use crate::client::cluster::Cluster;
use crate::client::members::{self, Member};
use crate::exit::{SERVER_ERROR, UNHEALTHY, run, server_error};

const CHECK_INTERVAL: Duration = Duration::from_secs(10);

cli::flags! {
    FLAGS:
    FOREVER: bool = "forever", "false", "repeat the check every 10 seconds until interrupted", short('f');
}

pub const COMMAND: Command = Command {
    name: "cluster-health",
    short: "check the health of each member",
    flags: FLAGS,
    args: PositionalArgs::AtMost(0),
    run: Some(cluster_health),
    ..Command::DEFAULT
};

fn cluster_health(invocation: &Invocation) -> Result<(), Exit> {
    run(async {
        let mut cluster = Cluster::open(invocation).await?;
        cluster.debug_endpoints();
        let all = match members::list(&mut cluster).await {
            Ok(all) => all,
            Err(error) => {
                print("cluster may be unhealthy: failed to list members\n")?;
                return Err(server_error(SERVER_ERROR, &error));
            }
        };
        if !invocation.flags.get(FOREVER) {
            return if check_members(&cluster, &all).await? { Ok(()) } else { Err(Exit::silent(UNHEALTHY)) };
        }
        let rounds = async {
            loop {
                check_members(&cluster, &all).await?;
                print("\nnext check after 10 second...\n\n")?;
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            ended = rounds => ended,
            stopped = wait_for_interrupt() => stopped,
        }
    })
}

/// Checks all members once. Returns whether all are healthy.
async fn check_members(cluster: &Cluster, all: &[Member]) -> Result<bool, Exit> {
    let mut healthy = 0;
    for member in all {
        healthy += usize::from(is_healthy(cluster, member).await?);
    }
    let state = match healthy {
        all_of_them if all_of_them == all.len() => "healthy",
        0 => "unavailable",
        _ => "degraded",
    };
    print(&format!("cluster is {state}\n"))?;
    Ok(healthy == all.len())
}

/// The first client URL that responds decides.
async fn is_healthy(cluster: &Cluster, member: &Member) -> Result<bool, Exit> {
    let id = &member.id;
    if member.client_urls.is_empty() {
        print(&format!("member {id} is unreachable: no available published client urls\n"))?;
        return Ok(false);
    }
    for url in &member.client_urls {
        let result = cluster.transport.health(url).await.and_then(|body| {
            let value: Value = serde_json::from_slice(&body).map_err(|error| error.to_string())?;
            Ok(value["health"] == "true" || value["health"] == true)
        });
        let (is_healthy, line) = match result {
            Ok(true) => (true, format!("member {id} is healthy: got healthy result from {url}\n")),
            Ok(false) => (false, format!("member {id} is unhealthy: got unhealthy result from {url}\n")),
            Err(why) => {
                print(&format!("failed to check the health of member {id} on {url}: {why}\n"))?;
                continue;
            }
        };
        print(&line)?;
        return Ok(is_healthy);
    }
    print(&format!("member {id} is unreachable: [{}] are all unreachable\n", member.client_urls.join(" ")))?;
    Ok(false)
}
