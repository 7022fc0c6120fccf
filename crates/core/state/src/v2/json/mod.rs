//! JSON in the format of etcd: reader, writer, and the tree in a snapshot.

mod load;
mod reader;
mod save;
mod writer;

pub use load::LoadError;
pub(in crate::v2) use writer::JsonWriter;
