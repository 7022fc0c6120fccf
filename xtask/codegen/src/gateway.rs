//! Generates the tables of the JSON gateway, and an OpenAPI document from the same data.

mod openapi;
mod schema;
mod table;

use crate::calls::Call;
use crate::{BoxError, Files, formatted};
use prost_types::FileDescriptorProto;

const FOLDER: &str = "crates/base/protojson/src/generated";

pub fn generate(files: &[FileDescriptorProto], calls: &[Call]) -> Result<Files, BoxError> {
    let schema = schema::Schema::of(files, calls)?;
    Ok(vec![
        (format!("{FOLDER}/openapi.json"), openapi::render(&schema)?),
        (format!("{FOLDER}/table.rs"), formatted(&table::render(&schema))?),
    ])
}
