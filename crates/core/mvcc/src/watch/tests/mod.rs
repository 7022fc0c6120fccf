//! Tests of the whole hub with an in-memory store.

mod fixture;
mod model;
mod scripts;
mod units;
