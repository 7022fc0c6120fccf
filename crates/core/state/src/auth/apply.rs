//! Applies auth requests: executes them and writes the changes.

use proto::errors::ClientError;

use super::commands::{self, AuthContext};
use super::password::HashJob;
use crate::applied::ApplyResponse;
use crate::apply::{ApplyContext, persist};
use crate::command::AuthCommand;

impl ApplyContext<'_, '_> {
    pub(crate) fn auth(&mut self, command: AuthCommand) -> Result<ApplyResponse, ClientError> {
        let mut writes = Vec::new();
        let (index, header) = (self.index, self.header());
        let offered = self.tables.hashes.remove(&index);
        let job = HashJob::new(index, self.id, &command);
        let mut hash = || offered.clone().or_else(|| job.as_ref().map(HashJob::run)).unwrap_or_default();
        let mut context = AuthContext {
            index,
            header,
            cluster_version: self.tables.versions.cluster,
            release: self.config.release,
            hash: &mut hash,
            effects: &mut self.effects,
            writes: &mut writes,
        };
        let outcome = commands::execute(&mut self.tables.auth, command, &mut context);
        for write in writes {
            persist::write_auth(self.txn, &write);
        }
        outcome
    }
}
