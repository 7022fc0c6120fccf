//! What the commands print: what they have written, and what the operator does next.

use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use super::credentials;
use super::directory::{Archive, CAS, Directory};
use super::member_config::Member;
use super::rounds::{Obstacle, Problem, Round};

pub fn created(directory: &Directory, archive: Option<&Archive>, context: &str) -> String {
    let weakness = archive.and_then(|archive| archive.credentials.as_ref()?.weakness(&archive.url));
    let weakness = weakness.map(|why| format!("Check the credentials in operator/{}: {why}.", credentials::FILE));
    let backup = match archive {
        None => "The cluster has no backup, because --archive-to was not given.",
        Some(Archive { is_directory: true, .. }) => {
            "All machines must share the directory above the archive. Give it to the members' user (etcd in the packages),\n\
             which needs the same UID on each machine."
        }
        Some(Archive { credentials: None, .. }) => {
            "Without --archive-env-file, each machine needs its own access to the bucket."
        }
        Some(_) => weakness.as_deref().unwrap_or("The members have the bucket's credentials."),
    };
    let size = match directory.members.len() {
        1 | 2 => "With fewer than three members, the cluster survives no failure.\n",
        count if count.is_multiple_of(2) => {
            "An even number of members survives no more failures than one member fewer.\n"
        }
        _ => "",
    };
    format!(
        "Wrote {root}. Keep it private, and back it up: it has the keys of the CAs{archive_key}.\n{backup}\n{size}\n{start}\n\
         When the members run:\n  {etcdctl} doctor\n\n\
         The certificates expire on {end}. Before that:\n  etcdutl cluster renew {root}\n",
        root = word(&directory.files.root),
        archive_key = if archive.is_some() { " and of the archive" } else { "" },
        start = first_start(directory, &directory.members.iter().collect::<Vec<_>>()),
        etcdctl = etcdctl(context),
        end = end_date(directory),
    )
}

pub fn member_added(directory: &Directory, name: &str, context: &str) -> String {
    let new: Vec<&Member> = directory.members.iter().filter(|member| member.name == name).collect();
    let missing =
        new.iter().flat_map(|member| directory.missing_files(member).into_iter().map(|file| member.path.join(file)));
    let missing: String =
        missing.map(|path| format!("First provide {}, which its settings name.\n", word(path))).collect();
    format!(
        "{missing}{start}\n{name} joins as a spare, which replaces a dead voter. To have more voters instead:\n  {etcdctl} autopilot set-size NUMBER\n\n\
         The other members need its address, in case they lose their disks. The delivery gives it to them too.\n{reissued}",
        start = first_start(directory, &new),
        etcdctl = etcdctl(context),
        reissued = reissued(directory),
    )
}

pub fn user_added(directory: &Directory, user: &str, path: &Path, context: &str) -> String {
    format!(
        "Give the application ca.pem, client.pem and client-key.pem from {path}.\n\n\
         Create its user, and choose the keys that it may use:\n  \
         {etcdctl} user add {user} --no-password\n  \
         {etcdctl} role add {user}\n  \
         {etcdctl} role grant-permission {user} readwrite {prefix} --prefix\n  \
         {etcdctl} user grant-role {user} {user}\n\n\
         To try it:\n  etcdctl --context {path} get {prefix} --prefix\n{reissued}",
        path = word(path),
        etcdctl = etcdctl(context),
        prefix = word(format!("/{user}/")),
        user = word(user),
        reissued = reissued(directory),
    )
}

pub fn renewed(directory: &Directory, context: &str) -> String {
    format!(
        "Renewed all certificates until {}. No member needs a restart.\n{}\n{}{}\nThen check:\n  {} doctor\n",
        end_date(directory),
        extended(directory),
        install(directory),
        applications(directory, "Give each application its files, and restart those that read them only once"),
        etcdctl(context),
    )
}

/// For the round that the directory has just entered.
pub fn round(directory: &Directory, skipped: &[String]) -> String {
    let unchecked = match skipped {
        [] => String::new(),
        _ => format!("Not checked: {}. Deliver again when they are back.\n", skipped.join(", ")),
    };
    let (title, for_applications) = match directory.stage().round {
        Round::TrustNew => (
            "Round 1 of 3: everybody trusts the new CAs beside the old ones.",
            "Give each application its ca.pem, and restart it, because Go clients read CAs only at their start",
        ),
        Round::PresentNew => (
            "Round 2 of 3: everybody gets a new key, and a certificate of a new CA.\n\
             Applications were not checked. Go on only if all have restarted with the ca.pem of round 1.",
            "Give each application its files, and restart those that read them only once",
        ),
        Round::DropOld => (
            "Round 3 of 3: nobody trusts the old CAs any more, and members close the connections that still use them.\n\
             Applications were not checked. Go on only if all use their certificates of round 2.",
            "Give each application its ca.pem. It trusts the old CA until it reads that file",
        ),
        Round::None => {
            return format!(
                "The CAs are replaced. Back up the directory again. Another run would begin a new replacement.\n{unchecked}"
            );
        }
    };
    let skip_flag = if skipped.is_empty() || directory.stage().round == Round::DropOld {
        String::new()
    } else {
        format!(" --skip-members {}", word(skipped.join(",")))
    };
    format!(
        "{title}\n{unchecked}\n{}{}\nThen go on:\n  {}{skip_flag}\n",
        install(directory),
        applications(directory, for_applications),
        next_round(directory),
    )
}

pub fn blocked(directory: &Directory, obstacles: &[Obstacle], skipped: &[String]) -> String {
    let age = |ca: &u32| if *ca == directory.stage().generation { "old" } else { "new" };
    let mut text = "not all members are ready for the next step\n".to_owned();
    for Obstacle { member, problem } in obstacles {
        let what = match problem {
            Problem::Unreachable(port, why) => format!("its {} port can't be checked: {why}", port.name()),
            Problem::InvalidCertificate(port) => {
                format!("its {} port presents a certificate that has expired or is not its own", port.name())
            }
            Problem::UnknownCa(port) => {
                format!("its {} port presents a certificate of another CA; is this directory an old copy?", port.name())
            }
            Problem::Presents(port, ca) => {
                format!("its {} port presents a certificate of the {} CA", port.name(), age(ca))
            }
            Problem::Distrusts(port, ca) => format!("its {} port doesn't trust the {} CA", port.name(), age(ca)),
            Problem::StillTrusts(port, ca) => format!("its {} port still trusts the {} CA", port.name(), age(ca)),
            Problem::NoDirectory => {
                "it has no directory; use 'etcdutl cluster add-member', or remove it from the cluster".to_owned()
            }
        };
        text += &format!("  {member}: {what}\n");
    }
    if obstacles.iter().any(|obstacle| matches!(obstacle.problem, Problem::UnknownCa(_))) {
        text += "\nIf there is a newer copy of this directory, use that instead of the steps below.\n";
    }
    let renew = match directory.files.has_replaced_certificates() {
        true => format!(
            "Some certificates in the directory are outdated, so renew them:\n  {}\n",
            command("renew", directory)
        ),
        false => String::new(),
    };
    let skipping = skipping(directory.stage().round, obstacles, skipped);
    format!("{text}\n{renew}{}\nThen run this command again.{skipping}", install(directory))
}

fn skipping(round: Round, obstacles: &[Obstacle], skipped: &[String]) -> String {
    let mut names: Vec<&str> = obstacles
        .iter()
        .filter(|obstacle| obstacle.problem.is_outage())
        .map(|obstacle| obstacle.member.as_str())
        .collect();
    if names.is_empty() {
        return String::new();
    }
    if round == Round::DropOld {
        return " This last check skips no member that is down, because it may still trust the old CAs.\n\
                If a machine is gone for good, remove its member from the cluster, and delete its directory."
            .to_owned();
    }
    names.dedup();
    names.extend(skipped.iter().map(String::as_str));
    format!(" To go on without members that are down, add --skip-members {}", word(names.join(",")))
}

fn first_start(directory: &Directory, members: &[&Member]) -> String {
    let plain = |member: &Member| {
        let variables = if member.path.join(credentials::FILE).exists() { "set -a && . ./archive.env && " } else { "" };
        format!("(cd {} && {variables}exec etcd --config-file etcd.yml)", copy_name(member))
    };
    format!(
        "Install Quorate's packages on the machines, and run:\n  {}\n\
         Or, with a plain binary, copy each directory in {} to its machine, and run there:\n{}",
        command("deliver", directory),
        word(directory.files.root.join("members")),
        on_machines(members, plain)
    )
}

fn install(directory: &Directory) -> String {
    format!("Bring the members' files to their machines:\n  {}\n", command("deliver", directory))
}

pub fn rebuilt(directory: &Directory) -> String {
    let names: Vec<&str> = directory.members.iter().map(|member| member.name.as_str()).collect();
    format!(
        "Wrote {root} for {names}. The keys of the old CAs are lost, so this is round 1 of 3 of their replacement.\n\n{install}\n\
         Then write the files of each application again. Give them to it, and restart it:\n  {add_user} USER\n\n\
         Only then go on, because the next round shuts out all other applications:\n  {replace}\n",
        root = word(&directory.files.root),
        names = names.join(", "),
        install = install(directory),
        add_user = command("add-user", directory),
        replace = next_round(directory),
    )
}

pub fn next_round(directory: &Directory) -> String {
    format!("{} --round {}", command("replace-ca", directory), directory.stage().next().round.name())
}

/// A subcommand of `cluster` for this directory.
pub fn command(name: &str, directory: &Directory) -> String {
    format!("etcdutl cluster {name} {}", word(&directory.files.root))
}

fn on_machines(members: &[&Member], command: impl Fn(&Member) -> String) -> String {
    members.iter().map(|member| format!("  {}    # on {}\n", command(member), member.host())).collect()
}

fn applications(directory: &Directory, task: &str) -> String {
    let paths: String = directory.users.iter().map(|(_, path)| format!("  {}\n", word(path))).collect();
    if paths.is_empty() { paths } else { format!("\n{task}:\n{paths}") }
}

/// Lists the directories in which this command has replaced certificates. The text is empty if there are none.
fn reissued(directory: &Directory) -> String {
    let members = directory.members.iter().map(|member| &member.path);
    let all = members.chain(directory.users.iter().map(|(_, path)| path));
    let changed = all.filter(|path| directory.files.has_replaced_certificates_in(path));
    let paths: String = changed.map(|path| format!("  {}\n", word(path))).collect();
    if paths.is_empty() {
        return paths;
    }
    format!(
        "\nExpired or outdated certificates were replaced. Hand these directories out again:\n{paths}{}",
        extended(directory)
    )
}

fn extended(directory: &Directory) -> &'static str {
    match directory.files.has_replaced_certificates_in(&directory.files.root.join(CAS)) {
        true => "The CAs were extended too. Restart each application with its new ca.pem.\n",
        false => "",
    }
}

/// The name of a member's directory on its machine.
fn copy_name(member: &Member) -> String {
    word(member.path.file_name().unwrap_or(member.name.as_ref()))
}

fn end_date(directory: &Directory) -> String {
    date(directory.validity().end().0)
}

pub fn date(unix_secs: i64) -> String {
    gotext::format_unix_seconds(unix_secs).chars().take("2006-01-02".len()).collect()
}

pub fn etcdctl(context: impl AsRef<Path>) -> String {
    format!("etcdctl --context {}", word(context))
}

fn word(text: impl AsRef<Path>) -> String {
    diagnosis::shell_word(text.as_ref().as_os_str().as_bytes())
}
