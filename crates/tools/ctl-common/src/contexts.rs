//! Locates the files of `etcdctl --context`. `etcdutl` registers their names.

use std::fs;
use std::path::{Path, PathBuf};

/// The context in a user's directory.
pub const FILE: &str = "context.yml";

/// The file of a context. An argument with a slash is a path. A name never depends on the working directory.
pub fn locate(argument: &str) -> Result<PathBuf, String> {
    match Path::new(argument) {
        _ if !argument.contains('/') => Ok(directory()?.join(format!("{argument}.yml"))),
        path if path.is_dir() => Ok(path.join(FILE)),
        path => Ok(path.to_owned()),
    }
}

/// Links a name to a file. A name that is taken keeps its meaning, even if its file is away at the moment.
pub fn register(name: &str, file: &Path) -> Result<(), String> {
    let link = locate(name)?;
    let failed = |error: std::io::Error| format!("cannot create {}: {}", link.display(), cli::io_error_reason(&error));
    let file = fs::canonicalize(file).map_err(failed)?;
    if fs::canonicalize(&link).is_ok_and(|target| target == file) {
        return Ok(());
    }
    if let Ok(other) = fs::read_link(&link) {
        return Err(format!("that name stands for {}; delete {} to free it", other.display(), link.display()));
    }
    fs::create_dir_all(directory()?).map_err(failed)?;
    std::os::unix::fs::symlink(file, &link).map_err(failed)
}

fn directory() -> Result<PathBuf, String> {
    let variable = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let base = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")));
    Ok(base.ok_or("neither HOME nor XDG_CONFIG_HOME is set")?.join("etcdctl/contexts"))
}
