//! Tests of connections with an independent client and with a hostile one.

mod attacks;
mod frames;
mod fuzz_decoders;
mod rules;
mod sessions;
mod targets;
