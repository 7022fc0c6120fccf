//! Many random runs. `QUORATE_SEEDS` sets their number, `QUORATE_FROM` the first seed.

use sim::{Options, try_run};

fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}

#[test]
fn random_runs_pass_all_checks() {
    let (from, seeds) = (number("QUORATE_FROM", 1), number("QUORATE_SEEDS", 10));
    for seed in from..from + seeds {
        if let Err(failure) = try_run(Options::of_seed(seed)) {
            panic!("{failure}\nseed {seed}; replay: cargo run -p sim -- --seed {seed}");
        }
    }
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let options = || Options::of_seed(7);
    assert_eq!(try_run(options()), try_run(options()));
}

#[test]
fn archives_restore_to_what_the_clusters_had() {
    let (from, seeds) = (number("QUORATE_FROM", 1), number("QUORATE_SEEDS", 3));
    for seed in from..from + seeds {
        match try_run(Options::of_seed(seed).with_archive()) {
            Ok(report) => assert!(report.archive_counts["restore"] > 0, "seed {seed} restored nothing"),
            Err(failure) => panic!("{failure}\nseed {seed}; replay: cargo run -p sim -- --archive --seed {seed}"),
        }
    }
}
