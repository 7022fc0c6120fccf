//! The loop that keeps the registry in memory current, and hands its changes to checks, DNS and exports.

use crate::FactsSender;
use crate::checks::Checks;
use crate::dns::SharedZones;
use crate::follower::Follower;
use crate::writer::{BATCH_MAX, Writer};
use config::ServicesConfig;
use member::handle::MemberHandle;
use proto::mvccpb::KeyValue;
use registry::export::Export;
use registry::{Catalog, InstanceId, Write};
use state::StateView;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use telemetry::logging;
use tokio::time::MissedTickBehavior;

const TICK: Duration = Duration::from_millis(50);
/// The doctor's facts take a pass over all instances.
const FACTS_INTERVAL: Duration = Duration::from_millis(500);
/// After at least this many changes of keys and then a pause, the memory that their calls and writes have freed is
/// returned to the system.
const BURST_CHANGES_MIN: usize = 1000;
const BURST_END: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub struct Worker {
    handle: MemberHandle,
    facts: FactsSender,
    follower: Follower,
    readers: Readers,
    writer: Writer,
    facts_made: Option<Instant>,
}

/// All that changes of keys go to.
struct Readers {
    catalog: Catalog,
    checks: Option<Checks>,
    zones: Option<Arc<SharedZones>>,
    /// Only if there are such zones.
    skydns_prefix: Option<String>,
    /// Each with the instances whose copies may be wrong.
    exports: Vec<(Export, BTreeSet<InstanceId>)>,
    are_facts_stale: bool,
    /// Since free memory was last returned.
    changes: usize,
}

impl Worker {
    pub fn new(
        handle: MemberHandle,
        facts: FactsSender,
        config: ServicesConfig,
        zones: Option<Arc<SharedZones>>,
        checks: Option<Checks>,
    ) -> Worker {
        let options = config.dns.map(|dns| dns.options).filter(|options| !options.skydns_zones.is_empty());
        let skydns_prefix = options.map(|options| options.skydns_prefix);
        let others = config.exports.iter().map(|export| export.prefix.clone()).chain(skydns_prefix.clone());
        let follower = Follower::new([registry::PREFIX.to_owned()].into_iter().chain(others).collect());
        let exports = config.exports.into_iter().map(|export| (export, BTreeSet::new())).collect();
        let readers = Readers {
            catalog: Catalog::default(),
            checks,
            zones,
            skydns_prefix,
            exports,
            are_facts_stale: true,
            changes: 0,
        };
        Worker { writer: Writer::new(handle.clone()), handle, facts, follower, readers, facts_made: None }
    }

    pub async fn run(mut self) {
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            match &mut self.readers.checks {
                Some(checks) => tokio::select! {
                    _ = ticks.tick() => {}
                    () = checks.run() => {}
                },
                None => drop(ticks.tick().await),
            }
            if let Err(error) = self.tick() {
                logging::warn("failed to read the keys of services", &[("error", error.to_string().into())]);
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }

    fn tick(&mut self) -> Result<(), mvcc::Error> {
        let (view, readers) = (self.handle.view(), &mut self.readers);
        self.follower.advance(view.kv(), &mut |key, pair| readers.apply(&view, key, pair))?;
        // A new member has caught up when it finds itself started. Until then it would deny names that exist.
        if !view.members().get(self.handle.member_id()).is_some_and(|own| own.is_started()) {
            return Ok(());
        }
        readers.zones.iter().for_each(|zones| zones.publish(view.revision()));
        readers.checks.iter_mut().for_each(|checks| checks.tick(&view, &readers.catalog));
        if readers.are_facts_stale && self.facts_made.is_none_or(|made| made.elapsed() >= FACTS_INTERVAL) {
            let checker = readers.checks.as_ref().map(|checks| &checks.checker);
            let facts = readers.catalog.facts(readers.zones.as_ref().map(|zones| zones.read()).as_deref(), checker);
            self.facts.send_replace(Some(facts));
            (readers.are_facts_stale, self.facts_made) = (false, Some(Instant::now()));
        }
        if readers.changes >= BURST_CHANGES_MIN && self.facts_made.is_some_and(|made| made.elapsed() >= BURST_END) {
            readers.changes = 0;
            drop(tokio::task::spawn_blocking(os::memory::release_free_memory));
        }
        if self.writer.is_ready(&view) {
            let may_put = view.alarms().all().is_empty();
            let mut batch = readers.checks.as_ref().filter(|_| may_put).map(Checks::writes).unwrap_or_default();
            batch.extend(self.export_writes(&view, may_put)?.into_iter().map(|write| (write, None)));
            self.writer.start(batch);
        }
        Ok(())
    }

    /// An instance stays in the set until its copy is found correct, no matter which member wrote it.
    fn export_writes(&mut self, view: &StateView, may_put: bool) -> Result<Vec<Write>, mvcc::Error> {
        let mut writes = Vec::new();
        for (export, doubtful) in &mut self.readers.exports {
            let (mut right, end) = (Vec::new(), writes.len() + BATCH_MAX);
            for id in doubtful.iter() {
                let copy = view.kv().get_kv(export.key(id).as_bytes(), 0)?;
                let instance = self.readers.catalog.get(id).map(Arc::as_ref);
                if instance.is_some() && copy.as_ref().is_some_and(|copy| export.is_foreign(id, copy)) {
                    let key = ("key", export.key(id).into());
                    logging::warn("an instance is not exported, since somebody else has written its key", &[key]);
                }
                match export.write(id, self.follower.mod_revision(&id.key()), instance, copy.as_ref()) {
                    Some(write) => writes.extend((may_put || write.value.is_none()).then_some(write)),
                    None => right.push(id.clone()),
                }
                if writes.len() == end {
                    break;
                }
            }
            for id in right {
                doubtful.remove(&id);
            }
        }
        Ok(writes)
    }
}

impl Readers {
    fn apply(&mut self, view: &StateView, key: &[u8], pair: Option<&KeyValue>) {
        (self.are_facts_stale, self.changes) = (true, self.changes + 1);
        for (export, doubtful) in &mut self.exports {
            doubtful.extend(export.instance_of(key));
        }
        let error = if key.starts_with(registry::PREFIX.as_bytes()) {
            let (id, error) = self.catalog.apply(key, pair);
            id.iter().for_each(|id| self.spread(id));
            error
        } else if let (Some(zones), Some(prefix)) = (&self.zones, &self.skydns_prefix)
            && key.starts_with(prefix.as_bytes())
        {
            let lease_secs = pair.and_then(|pair| view.leases().get(pair.lease)).map(|lease| lease.ttl_secs);
            zones.write().set_skydns(key, pair.map(|pair| &pair.value[..]), lease_secs).err()
        } else {
            None
        };
        if let Some(error) = error {
            let key = String::from_utf8_lossy(&key[..key.len().min(300)]).into_owned();
            let error = &error[..error.floor_char_boundary(500)];
            logging::warn(
                "ignored an invalid key of the service registry",
                &[("key", key.into()), ("error", error.into())],
            );
        }
    }

    fn spread(&mut self, id: &InstanceId) {
        self.checks.iter_mut().for_each(|checks| checks.checker.update(id, &self.catalog));
        self.zones.iter().for_each(|zones| zones.write().set_instance(id, self.catalog.get(id)));
        for (_, doubtful) in &mut self.exports {
            doubtful.insert(id.clone());
        }
    }
}
