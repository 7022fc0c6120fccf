//! The credentials of the bucket. Their one source is `operator/archive.env`, and each member gets a copy.
//!
//! A file that is named by a relative path lies in `operator`, and is copied too. An absolute path is one on the machines.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use archivestore::Variables;
use cli::exit::Exit;

use super::directory::Directory;
use super::files::{self, Files, SECRET, failed};
use super::member_config::Member;
use super::payload::digest;

pub const FILE: &str = "archive.env";
const COPY_HEADER: &str = "# Edit operator/archive.env instead of this copy, whose digest is ";

#[derive(Clone)]
pub struct Credentials {
    variables: Variables,
    /// Relative paths begin here.
    base: PathBuf,
}

impl Credentials {
    pub fn from_file(path: &Path) -> Result<Credentials, Exit> {
        let variables =
            parse(&files::read(path)?).map_err(|why| Exit::bad_args(format!("{}: {why}", path.display())))?;
        Ok(Credentials { variables, base: files::parent(path).to_owned() })
    }

    /// `None` if the machines have their own access.
    pub fn read(directory: &Directory) -> Result<Option<Credentials>, Exit> {
        let path = directory.operator().join(FILE);
        path.try_exists()?.then(|| Credentials::from_file(&path)).transpose()
    }

    /// Makes them the source in a new directory, together with the named files that `travel`.
    pub fn import(&self, files: &Files, operator: &Path, travels: fn(&Path) -> bool) -> Result<(), Exit> {
        let gathered = self.gathered(travels)?;
        gathered.iter().try_for_each(|(name, content)| files.write(&operator.join(name), content, SECRET))
    }

    /// The files for a member, by name. There are none if the operator has given it credentials of its own.
    pub fn copies_for(&self, directory: &Directory, member: &Member) -> Result<BTreeMap<String, Vec<u8>>, Exit> {
        let path = member.path.join(FILE);
        if path.try_exists()? && !self.is_copied_in(&files::read(&path)?) {
            directory.note(format!("{} has credentials of its own; delete it to use operator/{FILE}", path.display()));
            return Ok(BTreeMap::new());
        }
        let mut copies = self.gathered(Path::is_relative)?;
        let header = format!("{COPY_HEADER}{}.\n", digest(&copies[FILE]));
        copies.insert(FILE.to_owned(), [header.as_bytes(), &copies[FILE]].concat());
        Ok(copies)
    }

    /// The variables with which this machine reaches the bucket.
    pub fn for_this_machine(&self) -> Variables {
        let mut variables = self.variables.clone();
        for (_, value) in variables.iter_mut().filter(|(name, value)| names_file(name, value)) {
            *value = self.base.join(&value).to_string_lossy().into_owned();
        }
        // A process takes this variable only from its own environment.
        if let Some(path) = variables.get("SSL_CERT_FILE").filter(|path| Path::new(path).is_file()).cloned() {
            variables.entry("AWS_CA_BUNDLE".to_owned()).or_insert(path);
        }
        variables
    }

    /// Fails if a member would not start with them. Files that only the machines have can't be checked here.
    pub fn check(&self, url: &str) -> Result<(), String> {
        let variables = self.for_this_machine();
        if variables.iter().any(|(name, value)| names_file(name, value) && !Path::new(value).is_file()) {
            return Ok(());
        }
        archivestore::open_with(url, &variables).map(drop).map_err(|error| error.to_string())
    }

    /// Why the members may be unable to use the bucket with them alone.
    pub fn weakness(&self, url: &str) -> Option<String> {
        match self.check(url) {
            Err(why) => Some(why),
            Ok(()) if !archivestore::has_credentials(url, &self.variables) => {
                Some("they include no key for this bucket, so each machine needs its own access to it".to_owned())
            }
            Ok(()) if self.variables.contains_key("AWS_SESSION_TOKEN") => {
                Some("AWS_SESSION_TOKEN expires, and the backup then stops".to_owned())
            }
            Ok(()) => None,
        }
    }

    /// The file of variables, and the named files that `travel`, under names that follow from their variables.
    fn gathered(&self, travels: impl Fn(&Path) -> bool) -> Result<BTreeMap<String, Vec<u8>>, Exit> {
        let (mut gathered, mut text) = (BTreeMap::new(), String::new());
        for (name, value) in &self.variables {
            if names_file(name, value) && travels(Path::new(value)) {
                let (path, copy) = (self.base.join(value), name.to_lowercase().replace('_', "-"));
                text += &format!("{name}='{copy}'\n");
                gathered.insert(
                    copy,
                    fs::read(&path).map_err(|error| failed(&format!("read {name} from"), &path, &error))?,
                );
            } else {
                text += &format!("{name}='{value}'\n");
            }
        }
        gathered.insert(FILE.to_owned(), text.into());
        Ok(gathered)
    }

    /// Whether the text is an unchanged copy of the source as it once was. Release 0.3.0 wrote no header.
    fn is_copied_in(&self, text: &str) -> bool {
        let text = text.replace("\r\n", "\n");
        let headed = text.strip_prefix(COPY_HEADER).and_then(|rest| rest.split_once(".\n"));
        headed.is_some_and(|(sum, body)| sum == digest(body.as_bytes())) || parse(&text).as_ref() == Ok(&self.variables)
    }
}

fn names_file(name: &str, value: &str) -> bool {
    archivestore::is_file_variable(name) && !value.is_empty()
}

/// Takes only what systemd and a shell read alike.
fn parse(text: &str) -> Result<Variables, String> {
    let is_name = |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    let settings = text.lines().map(str::trim).zip(1..).filter(|(line, _)| !line.is_empty() && !line.starts_with('#'));
    let variable = |(line, number): (&str, usize)| {
        let setting = line.strip_prefix("export ").unwrap_or(line).split_once('=');
        let setting = setting.and_then(|(name, value)| Some((name, literal(value)?))).filter(|(name, _)| is_name(name));
        // The line itself may be a secret.
        let (name, value) = setting.ok_or_else(|| format!("line {number} must be NAME=VALUE or NAME='VALUE'"))?;
        Ok((name.to_owned(), value.to_owned()))
    };
    settings.map(variable).collect()
}

/// A value without its quotes. `None` if a shell would expand or split it.
fn literal(value: &str) -> Option<&str> {
    let between = |quote: char| value.strip_prefix(quote)?.strip_suffix(quote);
    let (inner, special) = match (between('\''), between('"')) {
        (Some(inner), _) => (inner, "'"),
        (_, Some(inner)) => (inner, "'\"$`\\"),
        _ => (value, "'\"$`\\ \t"),
    };
    (!inner.contains(|c| special.contains(c))).then_some(inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_mean_the_same_to_systemd_and_a_shell() {
        let variables = parse("# c\nexport A=x&y=\r\n\nB=\"a b\"\nC='$d'").unwrap();
        let files = Credentials { variables, base: PathBuf::new() }.gathered(Path::is_relative).unwrap();
        assert_eq!(files[FILE], b"A='x&y='\nB='a b'\nC='$d'\n");
        assert!(["[default]", "a = b", "A=$B", "export A=1 B=2"].iter().all(|line| parse(line).is_err()));
    }
}
