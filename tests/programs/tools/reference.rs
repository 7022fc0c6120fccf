//! Generates `docs/etcdctl.md` and `docs/etcdutl.md` from the programs' manual pages. Those have the help of all
//! commands, with the descriptions that `etcdutl --help` leaves out.

use crate::programs;

const ETCDCTL_INTRODUCTION: &str = "\
`etcdctl` talks to a running cluster. This page lists all its commands and flags. \
[tools.md](tools.md) has more about some of them, and
[compatibility/commands.md](compatibility/commands.md) has the differences from etcd.

You can also set a global flag with an environment variable. Write `ETCDCTL_` and the flag's name in upper case, \
with `_` for `-`. For
example, `ETCDCTL_ENDPOINTS` sets `--endpoints`. It is an error to set both the flag and its variable, unless you set
`ETCDCTL_PREFER_FLAGS=true`. With `ETCDCTL_API=2`, the program has the commands of [the v2 API](v2.md) instead.";

const ETCDUTL_INTRODUCTION: &str = "\
`etcdutl` works on files: data directories, snapshots, backups and audit logs. It also sets up and maintains a
[production cluster](production.md). This page lists all its commands and flags. \
[tools.md](tools.md) has more about some of them.";

#[test]
fn the_reference_of_etcdctl_is_up_to_date() {
    testkit::golden("docs/etcdctl.md", &page("etcdctl", ETCDCTL_INTRODUCTION));
}

#[test]
fn the_reference_of_etcdutl_is_up_to_date() {
    testkit::golden("docs/etcdutl.md", &page("etcdutl", ETCDUTL_INTRODUCTION));
}

fn page(program: &str, introduction: &str) -> String {
    let output = testkit::process::command(programs().join(program)).arg("__manual").env_clear().output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let manual = String::from_utf8(output.stdout).unwrap();
    let global_flags = Entry::parse(section(&manual, "\"FLAGS OF EVERY COMMAND\"")).flags;
    let commands: Vec<Entry> = section(&manual, "COMMANDS").split("\n.SS ").skip(1).map(Entry::parse).collect();

    let mut blocks = vec![
        format!("# Commands of `{program}`"),
        "<!-- Generated from the program's help. To rewrite it: UPDATE=1 cargo test --test programs tools::reference -->"
            .to_owned(),
        introduction.to_owned(),
        table("| command | what it does |", commands.iter().map(|command| command.summary_row(program))),
        "## Global flags".to_owned(),
        "Every command accepts these flags.".to_owned(),
        flag_table(global_flags),
    ];
    blocks.extend(commands.into_iter().flat_map(|command| command.into_blocks(program)));
    blocks.join("\n\n") + "\n"
}

/// The text from the end of a section's heading to the next section.
fn section<'a>(manual: &'a str, heading: &str) -> &'a str {
    let (_, rest) = manual.split_once(&format!("\n.SH {heading}")).expect("the manual has the section");
    rest.split_once("\n.SH ").expect("another section follows").0
}

/// What the manual page says about one command.
#[derive(Default)]
struct Entry {
    /// Such as `member add`.
    name: String,
    usage: String,
    /// Paragraphs and code blocks in Markdown.
    description: Vec<String>,
    /// Rows of a table in Markdown.
    flags: Vec<String>,
    examples: Option<String>,
}

impl Entry {
    fn parse(roff: &str) -> Entry {
        // Each part but the first begins with the name of a roff request, and its text follows on the next lines.
        let mut parts = roff.split("\n.").map(|part| part.split_once('\n').unwrap_or((part, "")));
        let (name, usage) = parts.next().unwrap();
        let mut entry =
            Entry { name: plain(name.trim_matches('"')), usage: plain(usage.trim_end()), ..Entry::default() };
        let mut in_examples = false;
        for part in parts {
            match part {
                ("PP" | "fi", "") => {}
                ("PP", "Examples:") => in_examples = true,
                ("PP", text) => entry.description.push(markdown(&plain(text))),
                ("nf", text) if in_examples => {
                    // An empty line sets a destructive example apart, so that nobody copies it with another.
                    let blocks: Vec<String> = plain(text).split("\n\n").map(|part| code_block("bash", part)).collect();
                    entry.examples = Some(blocks.join("\n\n"));
                }
                ("nf", text) => entry.description.push(code_block("text", &plain(text))),
                ("TP", text) => entry.flags.push(flag_row(text)),
                other => panic!("the help of `{name}` has the unknown roff request {other:?}"),
            }
        }
        entry
    }

    fn summary_row(&self, program: &str) -> String {
        let paragraph = self.description[0].replace('\n', " ");
        let sentence = paragraph.split(". ").next().unwrap().trim_end_matches('.');
        let anchor = format!("{program}-{}", self.name.replace(' ', "-"));
        format!("| [`{}`](#{anchor}) | {} |", self.name, cell(sentence))
    }

    fn into_blocks(self, program: &str) -> Vec<String> {
        let mut blocks = vec![format!("## {program} {}", self.name), code_block("text", self.usage.trim_end())];
        blocks.extend(self.description);
        if !self.flags.is_empty() {
            blocks.push(flag_table(self.flags));
        }
        blocks.extend(self.examples.map(|examples| format!("Examples:\n\n{examples}")));
        blocks
    }
}

/// The first line of `roff` has the flag's names, and then the type of its value in italics.
fn flag_row(roff: &str) -> String {
    let (head, help) = roff.split_once('\n').expect("the flag has a description");
    let (names, value) = head.split_once("\\fI").expect("the flag has a type");
    let names = plain(names).replace(", ", "`, `");
    format!("| `{names}` | {} | {} |", plain(value).trim(), cell(&markdown(&plain(help))))
}

fn flag_table(rows: Vec<String>) -> String {
    table("| flag | value | description |", rows)
}

fn table(head: &str, rows: impl IntoIterator<Item = String>) -> String {
    let rule = "|---".repeat(head.matches('|').count() - 1) + "|";
    [head.to_owned(), rule].into_iter().chain(rows).collect::<Vec<_>>().join("\n")
}

fn cell(markdown: &str) -> String {
    markdown.replace('\n', " ").replace('|', "\\|")
}

fn code_block(language: &str, text: &str) -> String {
    let lines: Vec<&str> = text.lines().map(|line| line.strip_prefix("  ").unwrap_or(line)).collect();
    format!("```{language}\n{}\n```", lines.join("\n"))
}

/// Removes roff's fonts and escapes.
fn plain(roff: &str) -> String {
    let escapes = [("\\fB", ""), ("\\fI", ""), ("\\fR", ""), ("\\&", ""), ("\\-", "-"), ("\\*(Aq", "'")];
    let unescape = |part: &str| escapes.iter().fold(part.to_owned(), |text, (from, to)| text.replace(from, to));
    roff.split("\\\\").map(unescape).collect::<Vec<_>>().join("\\")
}

/// Escapes what Markdown would take for markup. What the help has between backticks stays code.
fn markdown(text: &str) -> String {
    let escape = |prose: &str| {
        ['\\', '<', '*', '[', '$'].iter().fold(prose.to_owned(), |text, &c| text.replace(c, &format!("\\{c}")))
    };
    let is_code = [false, true].into_iter().cycle();
    let parts =
        text.split('`').zip(is_code).map(|(part, is_code)| if is_code { part.to_owned() } else { escape(part) });
    parts.collect::<Vec<_>>().join("`")
}
