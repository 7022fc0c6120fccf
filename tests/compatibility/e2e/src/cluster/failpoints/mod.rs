//! Triggers a panic at each failpoint, set over HTTP or by an environment variable, while clients write. The process
//! must exit like a crashed one, its database file must be valid, and all acknowledged writes must exist after a
//! restart. Failpoints that only delay must lose nothing.

mod gofail;
mod member;
mod several;
mod single;

use crate::BoxError;
use std::path::PathBuf;
use testkit::TempDir;

/// The options of a run.
#[derive(Clone, Debug)]
pub struct Options {
    pub binary: PathBuf,
    /// The first of the ports to use.
    pub port: u16,
    /// If not empty, only these failpoints are tested, and none that delay.
    pub only: Vec<String>,
}

impl Options {
    fn wants(&self, name: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|only| only == name)
    }
}

/// Runs all tests. Returns an error at the first failure.
pub async fn run(options: &Options) -> Result<(), BoxError> {
    if let Some(unknown) = options.only.iter().find(|name| !failpoint::NAMES.contains(&name.as_str())) {
        return Err(format!("unknown failpoint {unknown}").into());
    }
    let scratch = TempDir::new("failpoints");
    let mut passed = single::run(options, scratch.path()).await?;
    passed.extend(several::run(options, scratch.path()).await?);
    passed.sort_unstable();
    passed.dedup();
    let missing: Vec<_> =
        failpoint::NAMES.iter().filter(|name| options.wants(name) && !passed.contains(name)).collect();
    if !missing.is_empty() {
        return Err(format!("failpoints without a panic: {missing:?}").into());
    }
    println!("failpoints: a panic at each of {} failpoints, no acknowledged write lost", passed.len());
    Ok(())
}
