//! A rolling upgrade from the last release, under load and with the autopilot, loses no write, changes no membership,
//! and keeps size and pause. So does the way back. The usual checks see to writes and settings.

use operator::parse_actions;

use crate::BoxError;
use crate::campaign::run_and_report;
use crate::options::Options;

const EVENTS_EXPECTED: [&str; 5] =
    ["write acknowledged", "compared with the last release", "writes checked", "settings checked", "whole by itself"];
const EVENTS_FORBIDDEN: [&str; 2] = ["voter added", "voter removed"];

/// Returns whether all variants have passed.
pub fn run(options: &Options) -> Result<bool, BoxError> {
    let upgrade = |order| one_by_one("stop", "upgrade", order);
    let there_and_back = |signal| format!("{}; {}", upgrade([1, 2, 3]), one_by_one(signal, "downgrade", [2, 3, 1]));
    // Settings of the last release must survive a deletion too.
    let with_deletion = |order| format!("{}; delete-all; settle", upgrade(order));
    let variants: [(&str, &str, String, &[&str]); 4] = [
        ("upgrade", "resume", with_deletion([1, 2, 3]), &["autopilot resumed", "keys deleted"]),
        ("upgrade while paused", "pause", with_deletion([3, 2, 1]), &["autopilot paused", "keys deleted"]),
        ("upgrade and back", "resume", there_and_back("stop"), &["autopilot resumed"]),
        ("upgrade and back after crashes", "pause", there_and_back("kill"), &["autopilot paused"]),
    ];
    let mut has_passed = true;
    for (title, setting, steps, own_events) in variants {
        // The new members have another --cluster-size, so that a forgotten size would show.
        let before = format!("dns 1,2,3; bootstrap previous 1,2,3; settle; wait 3000; {setting}; cluster-size 5");
        let verdict = run_and_report(options, title, &parse_actions(&format!("{before}; {steps}"))?)?;
        let is_set = |event: &&str| verdict.counts.contains_key(*event);
        let expected = EVENTS_EXPECTED.iter().chain(own_events).copied();
        let missing: Vec<&str> = expected.filter(|event| !is_set(event)).collect();
        let unwanted: Vec<&str> = EVENTS_FORBIDDEN.into_iter().filter(is_set).collect();
        let events_are_right = missing.is_empty() && unwanted.is_empty();
        if !events_are_right {
            println!("FAILED {title}: it lacks the events {missing:?}, and has {unwanted:?}\n{}", verdict.trace);
        }
        has_passed &= events_are_right && verdict.failure.is_none();
    }
    Ok(has_passed)
}

/// The actions that end each member with `signal`, change its release, and start it again.
fn one_by_one(signal: &str, change: &str, order: [u8; 3]) -> String {
    let restart = |machine| format!("{signal} {machine}; {change} {machine}; start {machine}; settle; wait 3000");
    // The autopilot gets the time for a removal.
    format!("{}; wait 10000; settle", order.map(restart).join("; "))
}
