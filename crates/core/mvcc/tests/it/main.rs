//! The integration tests of this crate, in one program, which is linked once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod against_model;
mod checksums;
mod compactions;
mod crash;
mod damage;
mod deletions;
mod encodings;
mod etcd;
mod fuzz_decoders;
mod model;
mod reads;
mod scripts;
mod space;
mod starts;
mod targets;
mod usage;
