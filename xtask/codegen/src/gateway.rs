//! Generates the tables of the JSON gateway from `proto/*.proto` and `proto/http_paths.txt`, and an OpenAPI document
//! from the same data.

mod openapi;
mod schema;
mod table;

use crate::{BoxError, root};
use std::fs;

pub const FOLDER: &str = "crates/base/protojson/src/generated";

/// The names and contents of the files.
pub fn generate() -> Result<Vec<(String, String)>, BoxError> {
    let schema = schema::Schema::read(&root().join("proto"))?;
    let folder = std::env::temp_dir().join(format!("quorate-table-{}", std::process::id()));
    fs::create_dir_all(&folder)?;
    let path = folder.join("table.rs");
    fs::write(&path, table::render(&schema))?;
    let status = std::process::Command::new("rustfmt").args(["--edition", "2024"]).arg(&path).status()?;
    let table = fs::read_to_string(&path)?;
    fs::remove_dir_all(&folder)?;
    if !status.success() {
        return Err("rustfmt failed on the table of the gateway".into());
    }
    Ok(vec![("openapi.json".to_owned(), openapi::render(&schema)?), ("table.rs".to_owned(), table)])
}
