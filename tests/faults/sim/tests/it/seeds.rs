//! A few random runs; the program `sim` does many. `QUORATE_SEEDS` sets their number, `QUORATE_FROM` the first seed.

use sim::{Coverage, EventKind, Options, try_run};

fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{name} is no number: {text}")))
}

fn run_seeds(default_seeds: u64, options: fn(u64) -> Options, flag: &str) -> Coverage {
    let (from, seeds) = (number("QUORATE_FROM", 1), number("QUORATE_SEEDS", default_seeds));
    let mut coverage = Coverage::default();
    for seed in from..from + seeds {
        match try_run(options(seed)) {
            Ok(report) => coverage.add(&report),
            Err(failure) => panic!("{failure}\nseed {seed}; replay: cargo run -p sim -- {flag}--seed {seed}"),
        }
    }
    assert_eq!(coverage.missing(), [""; 0], "events that never happened");
    coverage
}

#[test]
fn random_runs_pass_all_checks() {
    run_seeds(4, Options::of_seed, "");
}

#[test]
fn right_data_survives_while_members_differ() {
    let coverage = run_seeds(2, |seed| Options::of_seed(seed).with_differences(), "--differ ");
    assert!(coverage.counts.of(EventKind::DataAltered) > 0, "no member has differed");
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let [first, second] = [(); 2].map(|()| sim::run(Options::of_seed(1)));
    assert_eq!(first, second);
    assert!(first.counts.of(EventKind::Crash) > 0, "the run has no faults: {}", first.summary);
}

#[test]
fn archives_restore_to_what_the_clusters_had() {
    let coverage = run_seeds(1, |seed| Options::of_seed(seed).with_archive(), "--archive ");
    assert!(coverage.archive_counts["restore"] > 0, "nothing was restored");
}

#[test]
fn the_same_seed_gives_the_same_run_of_the_operator_test() {
    let actions = operator::generate(1, &sim::abilities());
    let [first, second] = [(); 2].map(|()| sim::run_actions(1, &actions));
    assert_eq!(first.trace, second.trace);
    assert_eq!(first.counts, second.counts);
    assert!(first.counts["states compared"] > 0, "no cluster has worked: {:?}", first.trace);
}

#[test]
fn a_repair_installs_no_database_that_has_lost_its_last_commit() {
    let run = |seed| try_run(Options { loses_staged_commits: true, ..Options::of_seed(seed).with_damage() }).unwrap();
    let abandoned: u64 = (10..=15).map(|seed| run(seed).counts.of(EventKind::RepairAbandoned)).sum();
    assert!(abandoned > 0, "no repair has failed");
}

/// In this seed, the proposals of two leaders for the marker are both committed.
#[test]
fn a_second_proposal_of_the_marker_is_no_difference() {
    let report = try_run(Options::of_seed(40147).with_differences()).unwrap();
    assert!(report.counts.of(EventKind::DigestsEqual) > 0, "no data was compared: {}", report.summary);
}
