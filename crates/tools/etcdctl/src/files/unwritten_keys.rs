//! Checks the keys that an import relies on but does not write: those that already had the right values, and with
//! `--prune` those that did not exist. No transaction can compare them all, so their history is read afterwards. If two
//! imports run at once, the later one then fails, instead of silently leaving a mixture of both files.

use std::collections::BTreeSet;

use autopilot::stored::is_setting;
use bytes::Bytes;
use cli::exit::Exit;
use ctl_common::key_range::prefix_range;
use gotext::quote_bytes;
use keyfiles::{Gaps, Spool};
use proto::etcdserverpb::WatchCreateRequest;
use proto::mvccpb::event::EventType;

use super::apply::Done;
use crate::context::Context;

pub struct UnwrittenKeys<'a> {
    prefix: &'a [u8],
    compared_revision: i64,
    pruning: Option<&'a Gaps>,
    unchanged_keys: Spool,
}

impl<'a> UnwrittenKeys<'a> {
    pub fn new(prefix: &'a [u8], compared_revision: i64, pruning: Option<&'a Gaps>, unchanged_keys: Spool) -> Self {
        UnwrittenKeys { prefix, compared_revision, pruning, unchanged_keys }
    }

    /// Fails if another client has changed one of these keys between the comparison and the last write.
    pub async fn check(self, ctx: &Context, done: &Done) -> Result<(), Exit> {
        if done.revision - self.compared_revision == done.transactions as i64 {
            return Ok(());
        }
        let history = if done.is_in_doubt { None } else { self.changes_of_others(ctx, done).await };
        let Some((changed, put)) = history else {
            cli::errln!(
                "Warning: it is unknown whether others have changed these keys meanwhile; --dry-run shows that."
            );
            return Ok(());
        };
        let is_kept = |key: &Bytes, gaps: &Gaps| is_setting(key) || gaps.hides(&key[self.prefix.len()..]);
        let mut conflict = self.pruning.and_then(|gaps| put.into_iter().find(|key| !is_kept(key, gaps)));
        if conflict.is_none() && !changed.is_empty() {
            for key in self.unchanged_keys.finish()? {
                conflict = conflict.or(changed.get(&key?[..]).cloned());
            }
        }
        conflict.map_or(Ok(()), |key| {
            Err(Exit::error(format!(
                "somebody else has changed the key {} meanwhile, so the keys may differ from the file\nRun the import again.",
                quote_bytes(&key)
            )))
        })
    }

    /// The keys that others have changed, and those of them that exist. `None` if the history can't be read.
    async fn changes_of_others(&self, ctx: &Context, done: &Done) -> Option<(BTreeSet<Bytes>, BTreeSet<Bytes>)> {
        let (key, range_end) = prefix_range(Bytes::copy_from_slice(self.prefix));
        let start_revision = self.compared_revision + 1;
        let mut watch = ctx.client.watch(WatchCreateRequest { key, range_end, start_revision, ..Default::default() });
        let mut changed = BTreeSet::new();
        let mut existing = BTreeSet::new();
        loop {
            let response = tokio::time::timeout_at(ctx.deadline(), watch.next()).await.ok()??.ok()?;
            for event in &response.events {
                let pair = event.kv.as_ref()?;
                // The import's last transaction has an event, so the history gets that far.
                if pair.mod_revision >= done.revision {
                    return Some((changed, existing));
                }
                // The event keeps its whole response in memory.
                let key = Bytes::copy_from_slice(&pair.key);
                let is_own = done.revisions.binary_search(&pair.mod_revision).is_ok();
                if is_own || event.event_type() == EventType::Delete {
                    existing.remove(&key);
                } else {
                    existing.insert(key.clone());
                }
                changed.extend((!is_own).then_some(key));
            }
        }
    }
}
