//! What all metrics consist of: counters and histograms, their buckets and their text format.

pub mod buckets;
pub mod cells;
pub mod text;
