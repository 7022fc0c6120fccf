//! The pattern of a search, as an automaton whose states are built when they are first needed.
//!
//! The crate `regex` falls back to a slower method if that takes too many states, and can then spend minutes on one
//! value. Here such a search fails instead, because other callers wait for the thread.

use proto::quoratepb::SearchRequest;
use regex_automata::hybrid::dfa::DFA;
use regex_automata::hybrid::regex::{Cache, Regex};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::{Input, MatchKind};
use regex_syntax::ParserBuilder;
use regex_syntax::ast::{self, Ast, ClassPerl, ClassPerlKind, ClassSetItem, Span, Visitor};
use regex_syntax::hir::Hir;
use std::ops::Range;

/// One automaton finds the end of a match, and a second one its start.
pub const MEMORY_BYTES: usize = 2 * (PROGRAM_BYTES_MAX + STATES_BYTES_MAX);

const PATTERN_BYTES_MAX: usize = 4096;
const NESTING_MAX: u32 = 50;
const PROGRAM_BYTES_MAX: usize = 1 << 20;
const STATES_BYTES_MAX: usize = 1 << 20;
/// How often the states may fill their memory for one value.
const REFILLS_MAX: usize = 64;

#[derive(Debug, thiserror::Error)]
pub enum PatternError {
    #[error("the pattern is longer than {PATTERN_BYTES_MAX} bytes")]
    TooLong,
    #[error("the pattern is too complex; use smaller counts in {{}}")]
    TooComplex,
    #[error("invalid regular expression: {}", syntax_reason(.0))]
    Syntax(#[from] Box<regex_syntax::Error>),
}

pub struct Pattern {
    regex: Regex,
    states: Cache,
}

impl Pattern {
    pub fn new(request: &SearchRequest) -> Result<Pattern, PatternError> {
        if request.pattern.len() > PATTERN_BYTES_MAX {
            return Err(PatternError::TooLong);
        }
        let tree = parse(request)?;
        let forward = automaton(&tree, thompson::Config::new(), MatchKind::LeftmostFirst);
        let reverse = automaton(&tree, thompson::Config::new().reverse(true), MatchKind::All);
        let (forward, reverse) = forward.zip(reverse).ok_or(PatternError::TooComplex)?;
        let regex = Regex::builder().build_from_dfas(forward, reverse);
        Ok(Pattern { states: regex.create_cache(), regex })
    }

    /// The first match.
    pub fn find(&mut self, bytes: &[u8]) -> Result<Option<Range<usize>>, PatternError> {
        let (forward, reverse) = self.states.as_parts();
        if forward.clear_count() + reverse.clear_count() > 0 {
            self.states.reset(&self.regex);
        }
        let found =
            self.regex.try_search(&mut self.states, &Input::new(bytes)).map_err(|_| PatternError::TooComplex)?;
        Ok(found.map(|found| found.range()))
    }
}

fn parse(request: &SearchRequest) -> Result<Hir, Box<regex_syntax::Error>> {
    let pattern = if request.regex { &request.pattern } else { &regex_syntax::escape(&request.pattern) };
    let syntax = ast::parse::Parser::new().parse(pattern).map_err(regex_syntax::Error::from)?;
    let text = ast::visit(&syntax, AsciiWords { pattern, text: String::new(), copied: 0 })?;
    let mut parser = ParserBuilder::new();
    parser.utf8(false).multi_line(true).crlf(true).case_insensitive(request.ignore_case).nest_limit(NESTING_MAX);
    Ok(parser.build().parse(&text)?)
}

/// `None` if it is too large, which is the only way to fail.
fn automaton(tree: &Hir, direction: thompson::Config, kind: MatchKind) -> Option<DFA> {
    let config = direction.utf8(false).which_captures(WhichCaptures::None).nfa_size_limit(Some(PROGRAM_BYTES_MAX));
    let program = thompson::Compiler::new().configure(config).build_from_hir(tree).ok()?;
    let config = DFA::config().match_kind(kind).cache_capacity(STATES_BYTES_MAX);
    DFA::builder().configure(config.minimum_cache_clear_count(Some(REFILLS_MAX))).build_from_nfa(program).ok()
}

fn syntax_reason(error: &regex_syntax::Error) -> String {
    match error {
        regex_syntax::Error::Parse(error) => error.kind().to_string(),
        regex_syntax::Error::Translate(error) => error.kind().to_string(),
        other => other.to_string(),
    }
}

/// Rewrites a pattern so that `\w` and `\b` know only ASCII words, as in Go. The automaton can't find Unicode word
/// boundaries, and Unicode letters would make `\w{32}` too large.
struct AsciiWords<'a> {
    pattern: &'a str,
    /// The pattern up to `copied`, rewritten.
    text: String,
    copied: usize,
}

impl AsciiWords<'_> {
    fn replace(&mut self, span: &Span, with: &str) {
        self.text += &self.pattern[self.copied..span.start.offset];
        self.text += with;
        self.copied = span.end.offset;
    }

    fn replace_class(&mut self, class: &ClassPerl) {
        if class.kind == ClassPerlKind::Word {
            self.replace(&class.span, if class.negated { "[[:^word:]]" } else { "[[:word:]]" });
        }
    }
}

impl Visitor for AsciiWords<'_> {
    type Output = String;
    type Err = regex_syntax::Error;

    fn visit_pre(&mut self, node: &Ast) -> Result<(), Self::Err> {
        match node {
            Ast::ClassPerl(class) => self.replace_class(class),
            Ast::Assertion(it) => {
                self.replace(&it.span, &format!("(?-u:{})", &self.pattern[it.span.start.offset..it.span.end.offset]));
            }
            _ => {}
        }
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), Self::Err> {
        if let ClassSetItem::Perl(class) = item {
            self.replace_class(class);
        }
        Ok(())
    }

    fn finish(self) -> Result<String, Self::Err> {
        Ok(self.text + &self.pattern[self.copied..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(pattern: &str, bytes: impl AsRef<[u8]>) -> Result<Option<Range<usize>>, String> {
        let request = SearchRequest { pattern: pattern.into(), regex: true, ..Default::default() };
        Pattern::new(&request).and_then(|mut pattern| pattern.find(bytes.as_ref())).map_err(|error| error.to_string())
    }

    #[test]
    fn expressions_match_lines_words_and_bytes() {
        assert_eq!(find(r"^port: \d+$", "a: 1\r\nport: 80\r\n"), Ok(Some(6..14)));
        assert_eq!(find(r"\b(db|pg)\b", "größe adb db"), Ok(Some(12..14)));
        assert_eq!(find(r"(?-u:\xff)+", b"a\xff\xffb"), Ok(Some(1..3)));
        assert_eq!(find(r"[\w.]{1,64}@\w{2,64}\W", b"\xff m.e@here!"), Ok(Some(2..11)));
        assert_eq!(find(r"\<a[^\w]\\w\b{end}", r"é a \w"), Ok(Some(3..7)));
        assert_eq!(find("x", "abc"), Ok(None));
    }

    #[test]
    fn costly_and_invalid_patterns_are_refused() {
        assert_eq!(find("(a", ""), Err("invalid regular expression: unclosed group".into()));
        assert_eq!(find("(a{1000}){1000}", ""), Err("the pattern is too complex; use smaller counts in {}".into()));
        assert_eq!(find(&"a".repeat(5000), ""), Err("the pattern is longer than 4096 bytes".into()));
    }
}
