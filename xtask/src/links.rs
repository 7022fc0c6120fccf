//! Checks the relative links of the documentation: each target must exist, and the README must link to each page under
//! `docs/`, directly or indirectly. Also fits the links to a package, which lacks most of the source.

use crate::{BoxError, root};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

const FILES: [&str; 5] = ["CONTRIBUTING.md", "README.md", "ARCHITECTURE.md", "CHANGELOG.md", "SECURITY.md"];
const FOLDERS: [&str; 4] = ["docs", "crates", "tests", "recipes"];

/// Directories with pages of other projects: installed packages and build output.
const SKIPPED: [&str; 2] = ["node_modules", "target"];

/// Prints broken links and pages without a link, and returns an error if there are any.
pub fn check() -> Result<(), BoxError> {
    let mut paths: Vec<PathBuf> = FILES.iter().map(PathBuf::from).collect();
    for folder in FOLDERS {
        find_pages(&root(), Path::new(folder), &mut paths)?;
    }
    let mut pages = BTreeMap::new();
    for path in paths {
        let text = std::fs::read_to_string(root().join(&path))?;
        pages.insert(path, Page::parse(&text));
    }
    let mut wrong = dead_links(&pages, |path| root().join(path).exists());
    let reached = reachable(&pages, Path::new("README.md"));
    let unreached = pages.keys().filter(|path| path.starts_with("docs") && !reached.contains(*path));
    wrong.extend(unreached.map(|path| format!("{}: no link leads here from README.md", path.display())));
    if !wrong.is_empty() {
        return Err(format!("links of the documentation:\n  {}", wrong.join("\n  ")).into());
    }
    let links: usize = pages.values().map(|page| page.links.len()).sum();
    println!("links: {links} links on {} pages lead somewhere", pages.len());
    Ok(())
}

/// Rewrites the pages in `package`, a copy of some files of the repository, so that no link leads to a missing file.
pub fn fit(package: &Path) -> Result<(), BoxError> {
    let mut paths = Vec::new();
    find_pages(package, Path::new(""), &mut paths)?;
    for path in paths {
        let is_missing = |link: &String| !package.join(resolve(&path, link).0).exists();
        let mut text = std::fs::read_to_string(package.join(&path))?;
        for link in Page::parse(&text).links.into_iter().filter(is_missing) {
            text = without_link(&text, &link, &resolve(&path, &link).0).ok_or_else(|| {
                format!("{}: packages lack {link}, so write its link as [text](target)", path.display())
            })?;
        }
        std::fs::write(package.join(&path), text)?;
    }
    Ok(())
}

/// Replaces the first `[words](link)` by its words, and says where the target is.
fn without_link(text: &str, link: &str, target: &Path) -> Option<String> {
    let (before, after) = text.split_once(&format!("]({link})"))?;
    let (before, words) = before.rsplit_once('[')?;
    let place = format!("`{}` in the source", target.display());
    let is_file_name = target.ends_with(words.trim_matches('`'));
    Some(if is_file_name { format!("{before}{place}{after}") } else { format!("{before}{words} ({place}){after}") })
}

/// Adds all Markdown files in `folder`, which is relative to `root`.
fn find_pages(root: &Path, folder: &Path, pages: &mut Vec<PathBuf>) -> Result<(), BoxError> {
    for entry in std::fs::read_dir(root.join(folder))? {
        let entry = entry?;
        let path = folder.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            if !SKIPPED.iter().any(|name| entry.file_name() == *name) {
                find_pages(root, &path, pages)?;
            }
        } else if path.extension().is_some_and(|extension| extension == "md") {
            pages.push(path);
        }
    }
    Ok(())
}

/// The links and anchors of a Markdown file.
#[derive(Default)]
struct Page {
    /// Relative links and links to headings of the same page, as written.
    links: Vec<String>,
    /// The anchors that GitHub creates for the headings.
    anchors: BTreeSet<String>,
}

impl Page {
    fn parse(text: &str) -> Page {
        let mut page = Page::default();
        let mut prose = String::new();
        let mut fenced = false;
        for line in text.lines() {
            if line.trim_start().starts_with("```") {
                fenced = !fenced;
            } else if !fenced {
                if let Some(heading) = heading(line) {
                    page.add_anchor(heading);
                }
                prose.push_str(line);
                prose.push('\n');
            }
        }
        let prose: String = prose.split_inclusive("\n\n").map(without_code).collect();
        let targets = prose.split("](").skip(1).filter_map(|rest| rest.split([')', ' ']).next());
        let defined = prose.lines().filter_map(definition);
        page.links = targets.chain(defined).filter(|target| !target.contains("://")).map(str::to_owned).collect();
        page
    }

    /// Equal headings get numbers: `limits`, `limits-1`, `limits-2`.
    fn add_anchor(&mut self, heading: &str) {
        let anchor = anchor(heading);
        let numbered = (1..).map(|number| format!("{anchor}-{number}"));
        let free = std::iter::once(anchor.clone()).chain(numbered).find(|name| !self.anchors.contains(name));
        self.anchors.extend(free);
    }
}

/// A paragraph without its code spans. A span ends at the next run of as many backticks as it began with.
fn without_code(paragraph: &str) -> String {
    let mut runs = paragraph.as_bytes().chunk_by(|one, next| (*one == b'`') == (*next == b'`'));
    let mut prose = Vec::new();
    while let Some(run) = runs.next() {
        let mut after_span = runs.clone();
        if run[0] != b'`' {
            prose.extend(run);
        } else if after_span.any(|later| later == run) {
            runs = after_span;
        }
    }
    String::from_utf8_lossy(&prose).into_owned()
}

/// The text of a line that is a heading.
fn heading(line: &str) -> Option<&str> {
    let text = line.trim_start_matches('#');
    (text.len() < line.len()).then(|| text.strip_prefix(' ')).flatten()
}

/// The target of a line such as `[name]: target`, to which `[text][name]` leads.
fn definition(line: &str) -> Option<&str> {
    let (_, target) = line.strip_prefix('[')?.split_once("]: ")?;
    target.split(' ').next()
}

/// A heading's anchor by GitHub's rules: lower case, hyphens for blanks, no punctuation.
fn anchor(heading: &str) -> String {
    let kept = heading.trim().chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    kept.flat_map(char::to_lowercase).map(|c| if c == ' ' { '-' } else { c }).collect()
}

/// The file that a link of `page` leads to, relative to the root, and the anchor if the link has one.
fn resolve<'a>(page: &Path, link: &'a str) -> (PathBuf, Option<&'a str>) {
    let (file, anchor) = link.split_once('#').map_or((link, None), |(file, anchor)| (file, Some(anchor)));
    if file.is_empty() {
        return (page.to_path_buf(), anchor);
    }
    let mut path = page.parent().unwrap_or(Path::new("")).to_path_buf();
    for part in Path::new(file).components() {
        match part {
            Component::ParentDir => {
                path.pop();
            }
            Component::CurDir => {}
            other => path.push(other),
        }
    }
    (path, anchor)
}

fn dead_links(pages: &BTreeMap<PathBuf, Page>, exists: impl Fn(&Path) -> bool) -> Vec<String> {
    let mut dead = Vec::new();
    for (path, page) in pages {
        for link in &page.links {
            let (target, anchor) = resolve(path, link);
            let found = match (pages.get(&target), anchor) {
                (Some(page), Some(anchor)) => page.anchors.contains(anchor),
                (Some(_), None) => true,
                (None, _) => exists(&target),
            };
            if !found {
                dead.push(format!("{}: {link}", path.display()));
            }
        }
    }
    dead
}

/// All pages to which links lead from `start`, however many it takes.
fn reachable(pages: &BTreeMap<PathBuf, Page>, start: &Path) -> BTreeSet<PathBuf> {
    let mut reached = BTreeSet::new();
    let mut next = vec![start.to_path_buf()];
    while let Some(path) = next.pop() {
        if let Some(page) = pages.get(&path)
            && reached.insert(path.clone())
        {
            next.extend(page.links.iter().map(|link| resolve(&path, link).0));
        }
    }
    reached
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_and_anchors_of_a_page() {
        let page = Page::parse(
            "# What's `new`?\n## Limits\n## Limits\n[a](b.md#c), [wrapped\ntext](d.md \"title\"), [web](https://e.org)\n\
             ```sh\n# no heading\n[no](link)\n```\n`[no](link)` ![picture](f.svg)\n#no heading\n[name]: g.md \"title\"\n",
        );
        assert_eq!(page.links, ["b.md#c", "d.md", "f.svg", "g.md"]);
        assert_eq!(page.anchors.iter().collect::<Vec<_>>(), ["limits", "limits-1", "whats-new"]);
    }

    #[test]
    fn a_single_backtick_hides_no_link() {
        let page = Page::parse("`` ` `` [a](a.md) `[no](link)`\n\na ` alone\n\n[b](b.md) `code`\n");
        assert_eq!(page.links, ["a.md", "b.md"]);
    }

    #[test]
    fn a_link_to_the_source_becomes_text() {
        let fitted = |text| without_link(text, "../tests/run", Path::new("tests/run"));
        assert_eq!(
            fitted("[a](a.md), [a\ntest](../tests/run).").unwrap(),
            "[a](a.md), a\ntest (`tests/run` in the source)."
        );
        assert_eq!(fitted("See [`run`](../tests/run).").unwrap(), "See `tests/run` in the source.");
        assert_eq!(fitted("[name]: ../tests/run"), None);
    }

    #[test]
    fn dead_links_and_unreached_pages() {
        let texts = [
            ("README.md", "[a](docs/a.md#top) [gone](docs/gone.md) [folder](docs)"),
            ("docs/a.md", "# Top\n[b](./b/b.md) [no heading](../README.md#top) [own](#top)"),
            ("docs/b/b.md", "[a](../a.md)"),
            ("docs/lost.md", ""),
        ];
        let pages = texts.map(|(path, text)| (PathBuf::from(path), Page::parse(text))).into();
        assert_eq!(
            dead_links(&pages, |path| path == Path::new("docs")),
            ["README.md: docs/gone.md", "docs/a.md: ../README.md#top"]
        );
        let reached = reachable(&pages, Path::new("README.md"));
        assert!(reached.contains(Path::new("docs/b/b.md")) && !reached.contains(Path::new("docs/lost.md")));
    }
}
