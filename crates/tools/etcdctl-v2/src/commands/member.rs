//! `member`

use cli::exit::{ERROR, Exit};
use cli::{Command, Invocation, print};

use crate::client::members::{self, Member};
use crate::exit::{fail, plain_error, with_cluster};

const DOCUMENTATION: &str =
    "https://github.com/etcd-io/etcd/blob/master/Documentation/runtime-configuration.md#remove-a-member";

pub const COMMAND: Command = Command {
    name: "member",
    short: "manage the members of the cluster",
    subcommands: &[
        Command { name: "list", short: "list all members", run: Some(list), ..Command::DEFAULT },
        Command {
            name: "add",
            args_usage: "<name> <peerURL>",
            short: "add a member to the cluster",
            run: Some(add),
            ..Command::DEFAULT
        },
        Command {
            name: "remove",
            args_usage: "<memberID>",
            short: "remove a member from the cluster",
            run: Some(remove),
            ..Command::DEFAULT
        },
        Command {
            name: "update",
            args_usage: "<memberID> <peerURLs>",
            short: "change the peer URLs of a member",
            run: Some(update),
            ..Command::DEFAULT
        },
    ],
    ..Command::DEFAULT
};

fn list(invocation: &Invocation) -> Result<(), Exit> {
    if !invocation.args.is_empty() {
        return Err(fail(ERROR, "No arguments accepted"));
    }
    with_cluster(invocation, async |cluster| {
        let all = members::list(cluster).await.map_err(plain_error)?;
        let leader = members::leader(cluster).await;
        let leader = leader.map_err(|error| fail(ERROR, format!("Failed to get leader:  {error}")))?;
        let line = |member: &Member| match member.name.as_str() {
            "" => format!("{}[unstarted]: peerURLs={}\n", member.id, member.peer_urls.join(",")),
            name => format!(
                "{}: name={name} peerURLs={} clientURLs={} isLeader={}\n",
                member.id,
                member.peer_urls.join(","),
                member.client_urls.join(","),
                member.id == leader.id
            ),
        };
        print(&all.iter().map(line).collect::<String>())
    })
}

fn add(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() != 2 {
        return Err(fail(ERROR, "Provide a name and a single member peerURL"));
    }
    let name = invocation.name(0)?;
    with_cluster(invocation, async |cluster| {
        let added = members::add(cluster, &invocation.text(1)).await.map_err(plain_error)?;
        print(&format!("Added member named {name} with ID {} to cluster\n", added.id))?;
        let all = members::list(cluster).await.map_err(plain_error)?;
        let of_member = |member: &Member| {
            let shown = if member.id == added.id { &name } else { &member.name };
            member.peer_urls.iter().map(|url| format!("{shown}={url}")).collect::<Vec<_>>()
        };
        let initial = all.iter().flat_map(of_member).collect::<Vec<_>>().join(",");
        let (name, initial) = (gotext::quote(&name), gotext::quote(&initial));
        print(&format!("\nETCD_NAME={name}\nETCD_INITIAL_CLUSTER={initial}\nETCD_INITIAL_CLUSTER_STATE=\"existing\"\n"))
    })
}

fn remove(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() != 1 {
        return Err(fail(ERROR, "Provide a single member ID"));
    }
    let id = invocation.text(0);
    with_cluster(invocation, async |cluster| {
        let all = members::list(cluster).await;
        let all = all.map_err(|f| fail(ERROR, format!("Error while verifying ID against known members: {f}")))?;
        for member in all.iter().filter(|member| member.name == id) {
            cli::errln!(
                "Found a member named {id}; if this is correct, please use its ID, eg:\n\tetcdctl member remove \
                 {}\nFor more details, read the documentation at {DOCUMENTATION}\n",
                member.id
            );
        }
        if !all.iter().any(|member| member.id == id) {
            return Err(fail(ERROR, format!("Couldn't find a member in the cluster with an ID of {id}.")));
        }
        let removed = members::remove(cluster, &id).await;
        removed.map_err(|f| fail(ERROR, format!("Received an error trying to remove member {id}: {f}")))?;
        print(&format!("Removed member {id} from cluster\n"))
    })
}

fn update(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() != 2 {
        let example = "0xabcd http://example.com,http://example1.com";
        return Err(fail(ERROR, format!("Provide an ID and a list of comma separated peerURL ({example})")));
    }
    let id = invocation.text(0);
    with_cluster(invocation, async |cluster| {
        members::update(cluster, &id, &invocation.text(1)).await.map_err(plain_error)?;
        print(&format!("Updated member with ID {id} in cluster\n"))
    })
}
