//! Tests of the whole tree.

mod events;
mod fixtures;
mod loading;
mod properties;
mod scripts;
mod units;
mod watches;
