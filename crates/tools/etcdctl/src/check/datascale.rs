//! `check datascale`

use cli::exit::{ERROR, Exit};
use cli::{Invocation, print};

use super::load::{self, Load};
use super::progress_bar::Bar;
use super::{PREFIX, VALUE_BYTES, cleanup, memory, workload};
use crate::context;

/// For each workload, the number of keys and the number of clients.
const WORKLOADS: [(u64, usize); 4] = [(10_000, 50), (100_000, 200), (1_000_000, 500), (3_000_000, 1000)];
const KEY_BYTES: usize = 16;
const MIB: f64 = (1 << 20) as f64;

pub fn run(invocation: &Invocation) -> Result<(), Exit> {
    let (writes, clients) = WORKLOADS[workload(invocation)?];
    let prefix = invocation.flags.get(PREFIX).to_owned();
    context::run_with_login(invocation, async |ctx| {
        cleanup::ensure_no_keys(ctx, &prefix).await?;
        let resident = async |when: &str| {
            memory::resident_bytes(ctx).await.map_err(|why| {
                Exit::error(format!(
                    "FAIL: Could not read process_resident_memory_bytes {when} the put operations. ({why})"
                ))
            })
        };
        let before = resident("before").await?;
        print(&format!(
            "Start data scale check for work load [{writes} key-value pairs, {VALUE_BYTES} bytes per key-value, \
             {clients} concurrent clients].\n"
        ))?;
        let load = Load { clients, prefix: prefix.clone(), key_bytes: KEY_BYTES, writes, pace: None };
        let report = load::run(ctx, load, Bar::new(writes), |done, _| done).await;
        let after = resident("after").await;
        cleanup::delete_keys(ctx, invocation, &prefix).await?;
        let failures = report?.failures();
        if !failures.is_empty() {
            print(&failures)?;
            return Err(Exit::silent(ERROR));
        }
        print(&format!("PASS: Approximate system memory used : {:.2} MB.\n", (after? - before) / MIB))
    })
}
