//! The files that a member's machine gets, and their history.
//!
//! The file `versions` has a line for each state that a command has found the files in, and each line depends on the ones
//! before. A machine takes only files whose history contains its own last line. So a copy of the directory that lacks a
//! delivered change is refused, whatever the clocks say.

use std::collections::BTreeMap;
use std::fs;

use cli::exit::Exit;
use sha2::{Digest, Sha256};

use super::credentials::Credentials;
use super::directory::Directory;
use super::files::{self, PUBLIC, SECRET, failed};
use super::member_config::Member;

pub const INSTALL: &str = "install.sh";
/// Has the number of rounds that have replaced CAs. It refuses old copies also where there is no history yet.
pub const CA_ROUNDS: &str = "ca-rounds";
/// By these, `install.sh` knows a machine that was off during a restore.
pub const FORMER_TOKENS: &str = "former-tokens";
const VERSIONS: &str = "versions";
const SCRIPT: &str = include_str!("install.sh");
/// The digests of the scripts of earlier releases. Any other one has the operator's changes.
const EARLIER_SCRIPTS: [&str; 1] = ["2614340d0fb9e6db"];

pub struct Payload {
    files: BTreeMap<String, Vec<u8>>,
    /// The names of those that follow from the operator's files.
    derived: Vec<String>,
}

impl Payload {
    /// Changes no file.
    pub fn of(directory: &Directory, member: &Member) -> Result<Payload, Exit> {
        let mut files = BTreeMap::new();
        for entry in fs::read_dir(&member.path).map_err(|error| failed("list", &member.path, &error))? {
            let (path, name) = entry.map(|entry| (entry.path(), entry.file_name().to_string_lossy().into_owned()))?;
            // Editors and version control leave such files.
            if !path.is_dir()
                && !name.starts_with(['.', '#'])
                && !["~", ".bak", ".orig"].iter().any(|end| name.ends_with(end))
            {
                files.insert(name, fs::read(&path).map_err(|error| failed("read", &path, &error))?);
            }
        }
        let copies = Credentials::read(directory)?.map(|credentials| credentials.copies_for(directory, member));
        let copies = copies.transpose()?.unwrap_or_default();
        let mut derived: Vec<String> = copies.keys().cloned().chain([VERSIONS.to_owned()]).collect();
        files.extend(copies);

        let is_ours = |script: &Vec<u8>| script == SCRIPT.as_bytes() || EARLIER_SCRIPTS.contains(&&digest(script)[..]);
        if files.remove(INSTALL).is_none_or(|script| is_ours(&script)) {
            derived.push(INSTALL.to_owned());
        } else {
            let path = member.path.join(INSTALL);
            directory.note(format!(
                "{} was changed, and is not used by deliver; delete it to get the new one",
                path.display()
            ));
        }
        let history = files.remove(VERSIONS).map(|_| files::read(&member.path.join(VERSIONS))).transpose()?;
        let history = continued(&history.unwrap_or_default(), &files);
        files.extend([(VERSIONS.to_owned(), history.into()), (INSTALL.to_owned(), SCRIPT.into())]);
        Ok(Payload { files, derived })
    }

    /// Writes the derived files into the member's directory, which can then be delivered by any means.
    pub fn store(&self, directory: &Directory, member: &Member) -> Result<(), Exit> {
        self.derived.iter().try_for_each(|name| {
            let mode = match name.as_str() {
                INSTALL => 0o755,
                VERSIONS => PUBLIC,
                _ => SECRET,
            };
            directory.files.write(&member.path.join(name), &self.files[name], mode)
        })
    }

    pub fn files(&self) -> &BTreeMap<String, Vec<u8>> {
        &self.files
    }

    /// Whether the file is only for `install.sh`, and means nothing to the member.
    pub fn is_record(name: &str) -> bool {
        [CA_ROUNDS, FORMER_TOKENS, VERSIONS].contains(&name)
    }
}

/// The history, with another line unless its last one is for these files. A line has the digest of the files, and that of
/// all text before it.
fn continued(history: &str, files: &BTreeMap<String, Vec<u8>>) -> String {
    let listing: String = files.iter().map(|(name, content)| format!("{name} {}\n", digest(content))).collect();
    let state = digest(listing.as_bytes());
    let history: String = history.lines().filter(|line| !line.is_empty()).map(|line| format!("{line}\n")).collect();
    match history.lines().last().is_some_and(|line| line.starts_with(&state)) {
        true => history,
        false => format!("{history}{state} {}\n", digest(history.as_bytes())),
    }
}

pub fn digest(content: &[u8]) -> String {
    data_encoding::HEXLOWER.encode(&Sha256::digest(content)[..8])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(states: &str) -> String {
        let files = |state: char| BTreeMap::from([("etcd.yml".to_owned(), vec![state as u8])]);
        states.chars().fold(String::new(), |history, state| continued(&history, &files(state)))
    }

    #[test]
    fn a_history_contains_the_last_line_of_another_exactly_if_it_continues_that() {
        let all = ["a", "b", "ab", "ba", "aba", "abc", "acb", "abab", "cb"];
        for (installed, offered) in all.iter().flat_map(|one| all.map(|other| (one, other))) {
            let contains = history(offered).lines().any(|line| Some(line) == history(installed).lines().last());
            assert_eq!(contains, offered.starts_with(installed), "{installed} {offered}");
        }
        assert_eq!(history("aabbb"), history("ab"));
    }
}
