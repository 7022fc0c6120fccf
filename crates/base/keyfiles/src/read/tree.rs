//! Turns the maps and lists of YAML and JSON into keys: `/` joins the names, and the items of a list are numbered from 0.

use std::collections::HashMap;

use crate::{Entry, Error, Gaps, Lists, Result, Sink};

const DEPTH_MAX: usize = 100;
/// The names of one map are remembered up to this size. Beyond it, only the sorter finds duplicates: those of whole keys.
const NAMES_BYTES_MAX: usize = 8 << 20;
const NAME_OVERHEAD_BYTES: usize = 96;

/// In a map, names and values alternate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Token {
    Text(Vec<u8>),
    /// JSON's `null`.
    Null,
    /// YAML's `<<`. As a name, it brings in the members of other maps that the map itself lacks.
    Merge,
    Map,
    List,
    End,
}

pub trait Tokens {
    /// The next token with its line. `None` only between documents.
    fn next(&mut self) -> Result<Option<(u64, Token)>>;

    /// Whether the text had comments other than the marks of an export. Valid after the last token.
    fn had_comments(&self) -> bool {
        false
    }

    /// The next token within a map or list.
    fn inner(&mut self) -> Result<(u64, Token)> {
        self.next()?.ok_or_else(|| Error::Whole("unexpected end of file".into()))
    }

    /// Passes on the tokens of the next value.
    fn take_value(&mut self, take: &mut dyn FnMut((u64, Token))) -> Result<()> {
        let mut depth = 0;
        loop {
            let token = self.inner()?;
            depth += token.1.depth_change();
            take(token);
            if depth <= 0 {
                return Ok(());
            }
        }
    }
}

impl Token {
    pub fn depth_change(&self) -> isize {
        match self {
            Token::Map | Token::List => 1,
            Token::End => -1,
            Token::Text(_) | Token::Null | Token::Merge => 0,
        }
    }
}

/// Reads all documents of a file as one tree.
pub fn read(source: &mut dyn Tokens, sink: Sink<'_>) -> Result<Gaps> {
    let mut documents = 0;
    let mut tree = Tree { source, again: Vec::new(), sink, depth: 0, lists: Lists::default() };
    while let Some((line, token)) = tree.next()? {
        documents += u64::from(token == Token::Map);
        match token {
            Token::Map => tree.members(b"", &mut Names::default(), Role::Own)?,
            Token::Text(text) if text.is_empty() => {}
            _ => {
                return Err(Error::at(
                    line,
                    "expected a map of keys and values; if this is another format, set --format",
                ));
            }
        }
    }
    Ok(Gaps { documents, lists: tree.lists, ..Gaps::default() })
}

struct Tree<'a, 'b> {
    source: &'a mut dyn Tokens,
    /// Tokens that come before those of the source, the first one last.
    again: Vec<(u64, Token)>,
    sink: Sink<'b>,
    depth: usize,
    lists: Lists,
}

/// The names of a map so far, with their lines.
#[derive(Default)]
struct Names {
    lines: HashMap<Vec<u8>, u64>,
    bytes: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Own,
    Merged,
}

impl Tokens for Tree<'_, '_> {
    fn next(&mut self) -> Result<Option<(u64, Token)>> {
        self.again.pop().map_or_else(|| self.source.next(), |token| Ok(Some(token)))
    }
}

impl Tree<'_, '_> {
    fn value(&mut self, key: Vec<u8>, line: u64, token: Token) -> Result<()> {
        let value = match token {
            Token::Text(text) => text,
            Token::Null => b"null".to_vec(),
            Token::Merge => b"<<".to_vec(),
            Token::Map | Token::List | Token::End => {
                let path = [&key[..], b"/"].concat();
                return self.nested(line, |tree| match token {
                    Token::Map => tree.members(&path, &mut Names::default(), Role::Own),
                    _ => tree.items(&path),
                });
            }
        };
        (self.sink)(Entry { key, line, value })
    }

    fn nested(&mut self, line: u64, read: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(Error::at(line, format!("more than {DEPTH_MAX} levels are nested")));
        }
        read(self)?;
        self.depth -= 1;
        Ok(())
    }

    fn items(&mut self, path: &[u8]) -> Result<()> {
        for index in 0u64.. {
            match self.inner()? {
                (_, Token::End) => {
                    self.lists.add(path, index);
                    break;
                }
                (line, token) => self.value([path, index.to_string().as_bytes()].concat(), line, token)?,
            }
        }
        Ok(())
    }

    fn members(&mut self, path: &[u8], names: &mut Names, role: Role) -> Result<()> {
        let mut merged = None;
        loop {
            match self.inner()? {
                (_, Token::End) => break,
                (line, Token::Text(name)) => self.member(path, (line, name), names, role)?,
                (line, Token::Merge) => {
                    let mut tokens = Vec::new();
                    self.take_value(&mut |token| tokens.push(token))?;
                    // Parsers disagree on which of two wins.
                    if merged.replace((line, tokens)).is_some() {
                        return Err(Error::at(line, "a map can have only one <<; write <<: [*a, *b]"));
                    }
                }
                (line, _) => {
                    return Err(Error::at(line, "a key must be text; put a value such as {{ name }} in quotes"));
                }
            }
        }
        if let Some((line, tokens)) = merged {
            self.again.extend(tokens.into_iter().rev());
            let (_, first) = self.inner()?;
            self.merge(path, names, (line, first))?;
        }
        Ok(())
    }

    fn member(&mut self, path: &[u8], (line, name): (u64, Vec<u8>), names: &mut Names, role: Role) -> Result<()> {
        let key = [path, &name].concat();
        match (names.lines.get(&name), role) {
            (Some(first_line), Role::Own) => return Err(Error::duplicate(&key, line, *first_line)),
            (Some(_), Role::Merged) => return self.take_value(&mut drop),
            (None, Role::Merged) if names.bytes >= NAMES_BYTES_MAX => {
                return Err(Error::at(line, "a map with so many keys can't use <<"));
            }
            (None, _) if names.bytes >= NAMES_BYTES_MAX => {}
            (None, _) => {
                names.bytes += name.len() + NAME_OVERHEAD_BYTES;
                names.lines.insert(name, line);
            }
        }
        let (_, token) = self.inner()?;
        self.value(key, line, token)
    }

    fn merge(&mut self, path: &[u8], names: &mut Names, (line, token): (u64, Token)) -> Result<()> {
        self.nested(line, |tree| match token {
            Token::Map => tree.members(path, names, Role::Merged),
            Token::List => loop {
                match tree.inner()? {
                    (_, Token::End) => return Ok(()),
                    (_, item) => tree.merge(path, names, (line, item))?,
                }
            },
            _ => Err(Error::at(line, "<< needs a map, or a list of maps")),
        })
    }
}
