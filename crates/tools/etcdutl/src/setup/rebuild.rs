//! `cluster rebuild`: makes a new directory from what the machines have.
//!
//! They have everything except the keys of the CAs and the users' files. So the new directory begins in the first round of a
//! replacement of the CAs, which also shuts out whoever has found the old one.

use std::collections::BTreeMap;

use cli::exit::Exit;
use cli::{Command, Invocation, print};
use tls::UnixTime;

use super::certificates::Pair;
use super::credentials::{self, Credentials};
use super::directory::{ARCHIVE_KEY, Directory, ROOT_PASSWORD, Reissue};
use super::files::{PUBLIC, SECRET};
use super::machines::{self, SSH_USER};
use super::member_config::{self, Member};
use super::rounds::{Generation, Port, Round, Stage};
use super::{advice, names, trust};

pub const COMMAND: Command = Command {
    name: "rebuild",
    args_usage: "<directory> <host>...",
    short: "Replaces a lost directory with a new one, from the files on the machines",
    long: "Replaces a lost directory with a new one, from the files on the machines.\n\n\
           Name the machines of all members. The command changes nothing there. The keys of the CAs are on no machine, so\n\
           the new directory begins a replacement of the CAs.",
    example: "  @NAME@ cluster rebuild prod 10.0.0.1 10.0.0.2 10.0.0.3",
    flags: &[SSH_USER.flag],
    run: Some(run),
    ..Command::DEFAULT
};

type Installed = BTreeMap<String, Vec<u8>>;

fn run(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() < 2 {
        return Err(Exit::bad_args(
            "cluster rebuild needs a directory and hosts, as in: rebuild prod 10.0.0.1 10.0.0.2",
        ));
    }
    let words: Vec<String> = (1..invocation.args.len()).map(|index| invocation.text(index)).collect();
    let mut fetched = Vec::new();
    for machine in names::machines(&words)? {
        let files = machines::fetch_installed(&machine.host, invocation.flags.get(SSH_USER));
        fetched.push(
            files.map_err(|why| Exit::error(format!("cannot read the member's files on {}: {why}", machine.host)))?,
        );
    }
    let directory = rebuild(&invocation.file(0), &fetched, UnixTime::now())?;
    directory.register_context();
    print(&advice::rebuilt(&directory))
}

pub fn rebuild(path: &std::path::Path, fetched: &[Installed], now: UnixTime) -> Result<Directory, Exit> {
    let trusted = |port: Port| {
        let files = fetched.iter().filter_map(move |files| files.get(&format!("{}-ca.pem", port.name())));
        files.flat_map(|file| trust::parse_all(file)).filter_map(move |ca| Some((origin(&ca.name, port)?, ca.pem)))
    };
    let ((name, _), _) =
        trusted(Port::Peer).next().ok_or_else(|| Exit::error("these members are not from 'etcdutl init'"))?;
    let own = |port: Port| trusted(port).filter(|((cluster, _), _)| *cluster == name);
    let generation = own(Port::Peer).map(|((_, generation), _)| generation).max().unwrap_or(1);
    Directory::create_with(path, &name, now, |directory| {
        for files in fetched {
            add_member(directory, files)?;
        }
        directory.members.sort_by(|one, other| one.path.cmp(&other.path));
        directory.token()?;
        let join = directory.members[0].text("join").unwrap_or_default();
        let is_fetched =
            |url: &&str| directory.members.iter().any(|member| member.urls(Port::Client)[0].to_string() == *url);
        for url in join.split(',').filter(|url| !url.is_empty() && !is_fetched(url)) {
            cli::errln!(
                "warning: the members also know {url}. Unless that is gone for good, rebuild again with its host too"
            );
        }
        for port in Port::BOTH {
            let mut cas: Vec<String> = own(port).map(|(_, pem)| pem).collect();
            cas.sort();
            cas.dedup();
            let witness = Pair::new(&directory.members[0].path, port.stem());
            directory.adopt_keyless_ca(port, generation, &cas.concat(), &witness)?;
        }
        directory.enter(Stage { generation, round: Round::TrustNew })?;
        let (first, operator) = (&directory.members[0].path, directory.operator());
        for (name, copy) in [(ROOT_PASSWORD, ROOT_PASSWORD), (ARCHIVE_KEY, ARCHIVE_KEY), ("client-ca.pem", "ca.pem")] {
            if let Ok(content) = std::fs::read(first.join(name)) {
                directory.files.write(&operator.join(copy), content, SECRET)?;
            }
        }
        if first.join(credentials::FILE).exists() {
            Credentials::from_file(&first.join(credentials::FILE))?.import(
                &directory.files,
                &operator,
                std::path::Path::is_relative,
            )?;
        }
        directory.update(Reissue::Invalid)
    })
}

fn add_member(directory: &mut Directory, files: &Installed) -> Result<(), Exit> {
    let config = files.get(member_config::FILE).ok_or_else(|| Exit::error("a machine has no etcd.yml"))?;
    let keys = member_config::keys(&usertext::decode_text(config).map_err(Exit::error)?)?;
    let name = keys.get("name").and_then(|name| name.as_str()).unwrap_or_default();
    let path = directory.files.root.join("members").join(names::member_directory(name)?);
    if path.exists() {
        return Err(Exit::error(format!("two of these machines have the member {name}")));
    }
    for (name, content) in files {
        directory.files.write(&path.join(name), content, if name == member_config::FILE { PUBLIC } else { SECRET })?;
    }
    directory.members.push(Member::read(&path)?);
    Ok(())
}

/// The cluster and the generation in the name of a CA that `etcdutl` has made.
fn origin(name: &str, port: Port) -> Option<(String, Generation)> {
    let (cluster, generation) = name.rsplit_once(&format!(" {} CA ", port.name()))?;
    Some((cluster.to_owned(), generation.parse().ok()?))
}
