//! What the operator sees before agreeing.

use std::collections::BTreeSet;
use std::path::Path;

use ctl_common::archive::counted;
use ctl_common::print::draw_table;
use serde_json::{Value, json};

use super::choice::{Kind, Risk, Summary, risk};
use super::member_name;
use crate::output::Output;

pub struct Plan<'a> {
    pub sources: &'a [Summary],
    pub chosen: usize,
    /// The names of the sources whose data differs from that of others.
    pub differing: &'a BTreeSet<String>,
    /// The names of the directories whose log may be an older copy.
    pub doubtful_logs: &'a BTreeSet<String>,
    pub target: &'a Output,
    /// 0 keeps the revision.
    pub bump_revision: i64,
}

impl Plan<'_> {
    fn source(&self) -> &Summary {
        &self.sources[self.chosen]
    }

    /// A log that may be an older copy counts as unread.
    fn risk(&self) -> Risk {
        let trusted = self.sources.iter().filter(|source| !self.doubtful_logs.contains(&source.name));
        risk(&Vec::from_iter(trusted.cloned()), self.source())
    }

    pub fn text(&self) -> String {
        let header = ["source", "kind", "member", "term", "committed", "last entry", "revision", "chosen"];
        let row = |(position, source): (usize, &Summary)| {
            vec![
                source.name.escape_debug().to_string(),
                kind(source).to_owned(),
                member(source),
                source.tail_terms.last().unwrap_or(&source.commit_term).to_string(),
                source.commit_index.to_string(),
                source.last_index().to_string(),
                source.revision.to_string(),
                if position == self.chosen { "yes" } else { "" }.to_owned(),
            ]
        };
        let table = draw_table(&header, &self.sources.iter().enumerate().map(row).collect::<Vec<_>>());
        let lines = [self.findings(), self.warnings(), self.source().losses.lines()].concat();
        format!("Cluster {:x}\n{table}{}\n", self.source().cluster_id, lines.join("\n"))
    }

    pub fn json(&self, unreadable: &[(String, String)]) -> Value {
        let source = |source: &Summary| {
            json!({
                "source": source.name, "kind": kind(source), "member": member(source),
                "term": source.tail_terms.last().unwrap_or(&source.commit_term),
                "commit_index": source.commit_index, "last_index": source.last_index(), "revision": source.revision,
            })
        };
        let failure = |(name, error): &(String, String)| json!({"source": name, "error": error});
        json!({
            "cluster_id": format!("{:x}", self.source().cluster_id),
            "sources": Value::from_iter(self.sources.iter().map(source)),
            "unreadable": Value::from_iter(unreadable.iter().map(failure)),
            "chosen": self.source().name,
            "revision": self.source().revision,
            "may_lose_writes": matches!(self.risk(), Risk::UnreadLogs(_)) || !self.has_all_data(),
            "differing": self.differing,
            "lost": self.source().losses.json(),
            "warnings": self.warnings(),
        })
    }

    /// Whether the new cluster gets all current data that the sources have had.
    fn has_all_data(&self) -> bool {
        let may_lack_keys = self.source().warnings.iter().any(|warning| warning == super::sources::NOT_IN_LOG);
        self.differing.is_empty() && self.source().losses.affect_only_history() && !may_lack_keys
    }

    fn findings(&self) -> Vec<String> {
        let Summary { name, revision, commit_revision, kind, .. } = self.source();
        let mut lines = vec![format!("{} has the most: revision {revision}.", name.escape_debug())];
        if revision > commit_revision {
            lines.push(format!(
                "Its writes after revision {commit_revision} are not known as committed. They are kept, because clients \
                 may have seen them succeed."
            ));
        }
        let after = match kind {
            Kind::Archive { time } => format!("revision {revision} ({time})"),
            _ => format!("revision {revision}"),
        };
        if !self.differing.is_empty() {
            let names = Vec::from_iter(self.differing.iter().map(|name| name.escape_debug().to_string())).join(", ");
            lines.push(format!(
                "May be lost: acknowledged writes that only some members have. These sources differ from others: {names}. \
                 To see the data of one source, recover from it alone."
            ));
        }
        lines.push(match self.risk() {
            Risk::None { .. } if !self.has_all_data() => return lines,
            Risk::None { logs, voters } => format!(
                "No acknowledged write is lost, unless a directory is an older copy: the logs of {logs} of {voters} \
                 voting members were read."
            ),
            Risk::UnreadLogs(names) if names.is_empty() => format!("May be lost: writes after {after}."),
            Risk::UnreadLogs(names) => {
                format!("May be lost: writes after {after} that are only in the logs of {}.", names.join(", "))
            }
        });
        lines
    }

    fn warnings(&self) -> Vec<String> {
        let warning = |source: &Summary| match source.kind {
            Kind::Member { has_leader: true, .. } => {
                Some(format!("Warning: {} has a leader, so the old cluster may still take writes.", source.name))
            }
            Kind::Member { .. } => Some(format!(
                "Warning: {} shows only what it has applied. To include the end of its log, and to compare its data with \
                 the other sources, stop it and name its data directory. Don't stop it if that directory was deleted.",
                source.name
            )),
            Kind::Archive { .. } | Kind::Database { .. } | Kind::Directory { .. } => None,
        };
        let mut lines: Vec<String> = self.sources.iter().filter_map(warning).collect();
        let is_unchecked = matches!(self.source().kind, Kind::Directory { .. }) && !self.source().is_verified;
        if let Some(verified) = self.sources.iter().find(|source| is_unchecked && source.is_verified) {
            lines.push(format!(
                "Warning: no checksums show that the database of {0} is right, unlike that of {1}. To apply the log of {0} \
                 to the database of {1}, move {0}/member/snap/db away.",
                self.source().name.escape_debug(),
                verified.name.escape_debug()
            ));
        }
        for source in self.sources {
            let name = source.name.escape_debug();
            lines.extend(source.warnings.iter().map(|warning| format!("Warning: {name} {warning}.")));
            if self.doubtful_logs.contains(&source.name) {
                lines.push(format!("Warning: the log of {name} may be an older copy, and its database can't tell."));
            }
            if matches!(self.source().kind, Kind::Member { .. }) && source.last_index() > self.source().last_index() {
                lines.push(format!(
                    "Warning: the log of {name} goes on to revision {}, and that end is dropped although it may have \
                     been acknowledged. The data directory of the chosen member would decide it.",
                    source.revision
                ));
            }
        }
        lines
    }

    pub fn actions(&self) -> String {
        let revision = match self.bump_revision {
            0 => "Revisions and their history stay as they are.".to_owned(),
            by => format!("The revision is raised by {by}; earlier ones count as compacted."),
        };
        let purpose = match self.target {
            Output::Directory(options) => {
                format!(" for {:?} in a new cluster of {}", options.name, counted(self.target.member_count(), "member"))
            }
            Output::SnapshotFile(_) => String::new(),
        };
        format!("\nThis creates {}{purpose}.\n{revision}\n", self.target.path().display())
    }

    pub fn next_steps(&self, kept: Option<&Path>) -> String {
        let mut text = format!(
            "\nCreated {}. Keep the old members stopped, and use a new location for --archive-to.\n",
            self.target.path().display()
        );
        if matches!(self.target, Output::SnapshotFile(_)) {
            text += "For each member, run `snapshot restore` with this file and the member's cluster flags.\n";
        }
        if self.target.member_count() > 1 {
            let bump = match self.bump_revision {
                0 => " --bump-revision 0".to_owned(),
                by => format!(" --bump-revision {by} --mark-compacted"),
            };
            text += &match kept {
                Some(path) => format!(
                    "For each other member, run `snapshot restore {}{bump}` with its cluster flags.\n",
                    path.display()
                ),
                None => "The other members need the same state: run this for each, with the same sources.\n".to_owned(),
            };
        }
        text
    }
}

fn kind(source: &Summary) -> &'static str {
    match source.kind {
        Kind::Archive { .. } => "archive",
        Kind::Member { .. } => "running",
        Kind::Database { .. } => "database",
        Kind::Directory { .. } => "directory",
    }
}

fn member(source: &Summary) -> String {
    match source.kind {
        Kind::Archive { .. } => String::new(),
        Kind::Member { id, .. } | Kind::Database { id } | Kind::Directory { id } => {
            source.voters.get(&id).cloned().unwrap_or_else(|| member_name(id, ""))
        }
    }
}
