//! Messages that are read from the store while they are sent: ranges, transactions, previous values and the events of
//! large revisions. However long one is, it holds a batch of its keys.

mod batches;
mod body;

pub use self::batches::{Batches, Part, Size};
pub use self::body::{Encoded, LargeBody, Pieces, pieces};
