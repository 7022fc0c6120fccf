//! Tests of the whole hub with an in-memory store.

mod catching_up;
mod compactions;
mod fixture;
mod model;
mod requests;
mod scripts;
mod sizes;
mod units;
