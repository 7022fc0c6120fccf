//! Tests of the whole tree.

mod fixtures;
mod properties;
mod scripts;
mod units;
