//! The diagnosis for a terminal.

use ctl_common::print::cell;
use proto::quoratepb::{ClusterFacts, Diagnosis, Finding};

const COLUMNS: usize = 100;

pub fn of(diagnosis: &Diagnosis, facts: &ClusterFacts) -> String {
    let mut text: String = diagnosis.findings.iter().map(finding).collect();
    text += &match diagnosis.findings.len() {
        0 => "No findings.".to_owned(),
        1 => "1 finding.".to_owned(),
        count => format!("{count} findings."),
    };
    if let Some(leader) = facts.members.iter().find(|member| member.id == diagnosis.leader) {
        text += &format!(" {} leads.", cell::text(leader.name.as_bytes()));
    }
    let Diagnosis { voters, voters_up, failures_tolerated, .. } = diagnosis;
    if *voters > 0 {
        text += &format!(" Voting members: {voters_up} of {voters} up");
        text += &match (diagnosis.leader, failures_tolerated) {
            (0, _) => ".".to_owned(),
            (_, 0) => ", and none may fail.".to_owned(),
            (_, count) => format!(", and {count} may fail."),
        };
    }
    text += "\n";
    for (title, lines) in [("Data", &diagnosis.data_checks), ("Not checked", &diagnosis.unchecked)] {
        if !lines.is_empty() {
            text += &format!("\n{title}:\n");
            text.extend(lines.iter().map(|line| paragraph(line, "    ")));
        }
    }
    text
}

fn finding(finding: &Finding) -> String {
    let mut text = format!("{}: {}\n", if finding.critical { "CRITICAL" } else { "WARNING" }, finding.title);
    text.extend([&finding.evidence, &finding.consequence, &finding.remedy].map(|part| paragraph(part, "  ")));
    text.extend(finding.commands.iter().map(|command| format!("      {command}\n")));
    text + "\n"
}

/// The first line is indented by two blanks, and the others by `indent`.
fn paragraph(text: &str, indent: &str) -> String {
    let (mut done, mut line) = (String::new(), " ".to_owned());
    for word in text.split_whitespace() {
        if !line.trim().is_empty() && cell::width(&line) + 1 + cell::width(word) > COLUMNS {
            done += &(std::mem::replace(&mut line, indent[1..].to_owned()) + "\n");
        }
        line += " ";
        line.extend(word.chars().filter(|next| !next.is_control()));
    }
    done + &line + "\n"
}
