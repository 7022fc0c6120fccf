//! Changes pods as quickly as three members allow, and reports what that costs each of their threads.

use super::incidents::{Role, find_member};
use super::keys::{POOL_BYTES, Values};
use super::members::Members;
use super::plan::{Incident, Load, Plan};
use super::results::Results;
use super::run::{Run, insist};
use super::watchers::Watchers;
use super::{PAUSE, prepare, writers};
use crate::BoxError;
use crate::cluster::{Target, Transport};
use crate::measurement::ceiling::{self, CLIENT_STAGE, SERIAL_STAGES};
use crate::table::Figures;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::LocalSet;

/// This share of load B has 15,000 pods.
const FRACTION: f64 = 0.05;

pub async fn run(target: &Target, transport: Transport, port: u16, time: Duration) -> Result<Figures, BoxError> {
    let plan = Plan {
        load: Load::B,
        fraction: FRACTION,
        stored: 1.0,
        length: time,
        // Nothing is compacted. This only sets the interval of progress notifications.
        compact_every: Duration::from_mins(5),
        interval: Duration::from_mins(1),
        omitted: Incident::ALL.to_vec(),
    };
    let members = Members::start(target, &plan, transport, port, &[])?;
    let run = Run::new(members, Values::new(POOL_BYTES), Results::new(target.name.clone(), String::new(), plan))?;
    LocalSet::new().run_until(measure(Rc::new(run))).await
}

async fn measure(run: Rc<Run>) -> Result<Figures, BoxError> {
    insist(async || run.members.enable_auth().await).await?;
    prepare(&run).await?;
    let watchers = Watchers::start(&run);
    tokio::time::sleep(PAUSE).await;
    let (leader, _) = insist(async || find_member(&run, Role::Leader).await).await?;
    let mut pids = run.members.pids()?;
    pids.swap(0, leader);
    let writes = async {
        run.begin_load();
        let writes = writers::saturate(&run).await;
        // The cost of events counts only if the watchers have got them all.
        watchers.finish(&run).await?;
        let results = run.results.borrow();
        if results.failures.count + results.violations.count > 0 {
            return Err(format!("{:?}, {:?}", results.failures, results.violations).into());
        }
        Ok(writes as f64)
    };
    ceiling::measure(&pids, &[&SERIAL_STAGES[..], &[CLIENT_STAGE]].concat(), writes).await
}
