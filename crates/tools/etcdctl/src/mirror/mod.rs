//! `make-mirror`: copies a range of keys to another cluster, then applies their changes.
//!
//! A transaction at the destination contains whole revisions of the source, if they fit, and with `--checkpoint` also
//! the progress. So after an interruption, the mirror continues where it ended.

mod batch;
mod checkpoint;
mod copy;
mod destination;
mod follow;
mod mapping;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use cli::exit::Exit;
use cli::{Command, Invocation, print};
use client::{Client, methods};
use proto::errors::ClientError;
use proto::etcdserverpb::RangeRequest;

use self::checkpoint::Checkpoint;
use self::destination::Destination;
use self::mapping::Mapping;
use crate::context::{self, Context};

/// The interval at which the number of written keys is printed.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

cli::flags! {
    FLAGS:
    PREFIX: String = "prefix", "", "copy only keys with this prefix";
    DEST_PREFIX: String = "dest-prefix", "", "prefix that replaces --prefix at the destination";
    NO_DEST_PREFIX: bool = "no-dest-prefix", "false", "remove the prefix at the destination";
    REV: i64 = "rev", "0", "apply only the changes from this revision on, without the initial copy";
    MAX_TXN_OPS: u64 = "max-txn-ops", "128", "maximum number of keys in a transaction at the destination";
    CHECKPOINT: String = "checkpoint", "", "key at the destination that stores the progress";
    RECONCILE: bool = "reconcile", "false", "delete keys at the destination that the source does not have";
    DEST_CERT: String = "dest-cert", "", "client certificate file for the destination";
    DEST_KEY: String = "dest-key", "", "client key file for the destination";
    DEST_CACERT: String = "dest-cacert", "", "CA bundle to verify server certificates of the destination";
    DEST_INSECURE_TRANSPORT: bool = "dest-insecure-transport", "true", "connect to the destination without TLS";
    DEST_USER: String = "dest-user", "",
        "username[:password] for the destination; prompts for the password if it is missing";
    DEST_PASSWORD: String = "dest-password", "",
        "password for the destination; --dest-user then contains only the username";
}

pub const COMMAND: Command = Command {
    name: "make-mirror",
    args_usage: "[options] <destination>",
    short: "Mirrors keys to another cluster",
    long: "Copies keys to another cluster, then applies their changes until interrupted. Prints the number of written \
           keys every 30 seconds.\n\nWith --checkpoint, a key at the destination stores the progress, and a restarted \
           mirror continues from there. With --reconcile,\nkeys below the destination's prefix that the source does \
           not have are deleted. If the source has compacted changes that the\nmirror missed, --reconcile copies \
           everything again.",
    example: "  # all keys\n  @NAME@ make-mirror 10.0.0.9:2379\n  # the keys below app/ to copy/, with a checkpoint\n  \
              @NAME@ make-mirror --prefix=app/ --dest-prefix=copy/ --checkpoint=mirror-of-app 10.0.0.9:2379",
    flags: FLAGS,
    run: Some(run),
    ..Command::DEFAULT
};

/// A running mirror.
struct Mirror {
    source: Client,
    destination: Destination,
    mapping: Mapping,
    reconcile: bool,
    /// The number of written keys.
    total: Arc<AtomicI64>,
}

fn run(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() != 1 {
        return Err(Exit::bad_args("make-mirror takes one destination argument"));
    }
    let flags = &invocation.flags;
    if !flags.get(DEST_PREFIX).is_empty() && flags.get(NO_DEST_PREFIX) {
        return Err(Exit::bad_args(
            "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one",
        ));
    }
    context::run_with_login(invocation, async |ctx| {
        let mirror = mirror(ctx, invocation).await?;
        let total = mirror.total.clone();
        let reports = tokio::spawn(async move {
            loop {
                tokio::time::sleep(REPORT_INTERVAL).await;
                if print(&format!("{}\n", total.load(Ordering::Relaxed))).is_err() {
                    return;
                }
            }
        });
        let outcome = mirror.run_to_end(invocation.flags.get(REV)).await;
        reports.abort();
        outcome
    })
}

async fn mirror(ctx: &Context, invocation: &Invocation) -> Result<Mirror, Exit> {
    let flags = &invocation.flags;
    let (prefix, given) = (flags.get(PREFIX), flags.get(DEST_PREFIX));
    let replaced = if given.is_empty() && !flags.get(NO_DEST_PREFIX) { prefix } else { given };
    let total = Arc::new(AtomicI64::new(0));
    Ok(Mirror {
        source: ctx.client.clone(),
        destination: Destination::open(ctx, invocation, total.clone()).await?,
        mapping: Mapping::new(prefix, replaced),
        reconcile: flags.get(RECONCILE),
        total,
    })
}

impl Mirror {
    /// Copies the keys and applies their changes. With `--reconcile`, starts again if the source has compacted changes
    /// that the mirror missed.
    async fn run_to_end(&self, from: i64) -> Result<(), Exit> {
        let (cluster, now) = self.source_now().await?;
        let checkpoint = |revision, after| Checkpoint { cluster, prefix: self.mapping.from.clone(), revision, after };
        let stored = self.destination.stored().await?;
        if let Some(stored) = &stored {
            stored.check(cluster, &self.mapping.from)?;
        }
        let mut at = match stored {
            Some(stored) => stored,
            // As in etcd, revision 1 does not skip the copy.
            None if from > 1 => checkpoint(from - 1, None),
            None => checkpoint(now, Some(self.mapping.first())),
        };
        loop {
            let outcome = self.once(&at).await;
            let Err(failure) = outcome else { return Ok(()) };
            if failure.known() != Some(ClientError::Compacted) {
                return Err(failure.into());
            }
            if !self.reconcile {
                let hint = if self.destination.has_checkpoint() {
                    "; use --reconcile to copy everything again and delete keys that the source no longer has"
                } else {
                    ""
                };
                return Err(Exit::error(format!("{failure}{hint}")));
            }
            let (_, now) = self.source_now().await?;
            at = checkpoint(now, Some(self.mapping.first()));
        }
    }

    async fn once(&self, at: &Checkpoint) -> Result<(), client::Error> {
        if at.after.is_some() {
            self.copy(at).await?;
        }
        self.follow(&Checkpoint { after: None, ..at.clone() }).await
    }

    /// The cluster id and the current revision of the source.
    async fn source_now(&self) -> Result<(u64, i64), Exit> {
        let (key, range_end) = self.mapping.source_range(None);
        let request = RangeRequest { key, range_end, count_only: true, ..RangeRequest::default() };
        let header = self.source.call(&methods::RANGE, request).await?.header.unwrap_or_default();
        Ok((header.cluster_id, header.revision))
    }
}
