//! The second phase of a mirror: applies changes in order of revision.

use client::{Code, end_reason};
use proto::errors::ClientError;
use proto::etcdserverpb::WatchCreateRequest;
use proto::mvccpb::Event;
use proto::mvccpb::event::EventType;

use super::Mirror;
use super::batch::{Batch, Change};
use super::checkpoint::Checkpoint;

impl Mirror {
    /// Applies the changes after the checkpoint. Returns only with an error.
    pub(super) async fn follow(&self, after: &Checkpoint) -> Result<(), client::Error> {
        let (key, range_end) = self.mapping.source_range(None);
        let create = WatchCreateRequest {
            key,
            range_end,
            start_revision: after.revision + 1,
            // Moves the checkpoint forward while no key changes, so that compactions do not overtake it.
            progress_notify: true,
            ..WatchCreateRequest::default()
        };
        let mut at = after.clone();
        let mut watch = self.source.watch(create);
        loop {
            let Some(response) = watch.next().await else {
                return Err(client::Error::Status { code: Code::Unknown, text: "the watch has ended".into() });
            };
            let response = response?;
            if response.canceled {
                return Err(as_call_error(end_reason(&response)));
            }
            let current = response.header.map_or(0, |header| header.revision);
            if response.events.is_empty() {
                at.revision = at.revision.max(current);
                self.destination.write(&mut Batch::default(), &at).await?;
            } else {
                self.write_events(&response.events, &mut at).await?;
            }
        }
    }

    /// Writes these changes. Each revision is written in one transaction if it fits.
    async fn write_events(&self, events: &[Event], at: &mut Checkpoint) -> Result<(), client::Error> {
        let revision_of = |event: &Event| event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
        let mut batch = Batch::default();
        for group in events.chunk_by(|a, b| revision_of(a) == revision_of(b)) {
            let changes: Vec<Change> = group.iter().filter_map(|event| self.change(event)).collect();
            if !batch.is_empty() && !batch.can_add(&changes, self.destination.ops_max) {
                self.destination.write(&mut batch, at).await?;
            }
            // A revision that is too large is split. The checkpoint moves to it with the last part.
            for change in &changes {
                let change = std::slice::from_ref(change);
                if !batch.can_add(change, self.destination.ops_max) {
                    self.destination.write(&mut batch, at).await?;
                }
                batch.add(change);
            }
            at.revision = group.first().map_or(at.revision, revision_of);
        }
        self.destination.write(&mut batch, at).await
    }

    fn change(&self, event: &Event) -> Option<Change> {
        let kv = event.kv.as_ref()?;
        let key = self.mapping.copied_key(&kv.key)?;
        let is_delete = event.event_type == EventType::Delete as i32;
        Some(if is_delete { Change::Delete(key) } else { Change::Put(key, kv.value.clone()) })
    }
}

/// Converts the error of a compacted watch to that of a call, so that [`client::Error::known`] recognizes it.
fn as_call_error(reason: client::Error) -> client::Error {
    let text = reason.to_string();
    if ClientError::from_text(&text) == Some(ClientError::Compacted) {
        return client::Error::Status { code: Code::OutOfRange, text };
    }
    reason
}
