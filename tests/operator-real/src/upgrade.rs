//! A rolling upgrade from the last release, under load and with the autopilot, loses no write, changes no membership,
//! and keeps size and pause. The usual checks see to writes and settings.

use operator::parse_actions;

use crate::BoxError;
use crate::campaign::run_and_report;
use crate::options::Options;

const EVENTS_EXPECTED: [&str; 5] =
    ["write acknowledged", "compared with the last release", "writes checked", "settings checked", "whole by itself"];
const EVENTS_FORBIDDEN: [&str; 2] = ["voter added", "voter removed"];

/// Returns whether all variants have passed.
pub fn run(options: &Options) -> Result<bool, BoxError> {
    let mut has_passed = true;
    for (title, setting, order) in [("upgrade", "resume", [1, 2, 3]), ("upgrade while paused", "pause", [3, 2, 1])] {
        // The new members have another --cluster-size, so that a forgotten size would show.
        let before = format!("dns 1,2,3; bootstrap previous 1,2,3; settle; wait 3000; {setting}; cluster-size 5");
        let restarts =
            order.map(|machine| format!("stop {machine}; upgrade {machine}; start {machine}; settle; wait 3000"));
        // The autopilot gets the time for a removal. Settings of the last release must survive a deletion too.
        let after = "wait 10000; settle; delete-all; settle";
        let actions = parse_actions(&format!("{before}; {}; {after}", restarts.join("; ")))?;
        let verdict = run_and_report(options, title, &actions)?;
        let has_happened = |event: &&str| verdict.counts.contains_key(*event);
        let setting_event = if setting == "pause" { "autopilot paused" } else { "autopilot resumed" };
        let expected = EVENTS_EXPECTED.into_iter().chain([setting_event, "keys deleted"]);
        let missing: Vec<&str> = expected.filter(|event| !has_happened(event)).collect();
        let unwanted: Vec<&str> = EVENTS_FORBIDDEN.into_iter().filter(has_happened).collect();
        let events_are_right = missing.is_empty() && unwanted.is_empty();
        if !events_are_right {
            println!("FAILED {title}: it lacks the events {missing:?}, and has {unwanted:?}\n{}", verdict.trace);
        }
        has_passed &= events_are_right && verdict.failure.is_none();
    }
    Ok(has_passed)
}
