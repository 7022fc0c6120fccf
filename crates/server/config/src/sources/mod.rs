//! The sources of the configuration: command line, environment variables, configuration file and the machine itself.

pub mod env;
pub mod file;
pub mod goflag;
pub mod host;
pub mod misplaced;
pub mod quoted;
pub mod wrappers;
pub mod yaml;
