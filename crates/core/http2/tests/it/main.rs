//! Tests of connections with an independent client and with a hostile one.

mod attacks;
mod frames;
mod rules;
mod sessions;
