//! The bucket bounds of etcd's histograms. Dashboards aggregate over them, so they must not change.

/// The bounds of a histogram, in its unit and in billionths of that.
#[derive(Debug)]
pub struct Buckets {
    pub bounds: &'static [f64],
    pub nanos: &'static [u64],
    /// The nanoseconds in one unit, or 1,000,000,000 if the unit is not a time.
    pub nanos_per_unit: u64,
}

const SECOND: u64 = 1_000_000_000;
const MILLISECOND: u64 = 1_000_000;

/// Bounds that double, starting with `$first_nanos`.
macro_rules! doubling {
    ($(#[$doc:meta])* $name:ident: $first_nanos:expr, $count:expr, $unit:expr) => {
        $(#[$doc])*
        pub static $name: Buckets = {
            const NANOS: [u64; $count] = {
                let mut nanos = [0; $count];
                let mut n = 0;
                while n < $count {
                    nanos[n] = $first_nanos << n;
                    n += 1;
                }
                nanos
            };
            const BOUNDS: [f64; $count] = {
                let mut bounds = [0.0; $count];
                let mut n = 0;
                while n < $count {
                    bounds[n] = NANOS[n] as f64 / $unit as f64;
                    n += 1;
                }
                bounds
            };
            Buckets { bounds: &BOUNDS, nanos: &NANOS, nanos_per_unit: $unit }
        };
    };
}

doubling!(/** 1 ms to 8.192 s. */ FROM_1MS_TO_8S: MILLISECOND, 14, SECOND);
doubling!(/** 0.1 s to 51.2 s. */ FROM_100MS_TO_51S: 100 * MILLISECOND, 10, SECOND);
doubling!(/** 0.1 s to 409.6 s. */ FROM_100MS_TO_410S: 100 * MILLISECOND, 13, SECOND);
doubling!(/** 0.01 s to 655.36 s. */ FROM_10MS_TO_655S: 10 * MILLISECOND, 17, SECOND);
doubling!(/** 0.01 s to 163.84 s. */ FROM_10MS_TO_164S: 10 * MILLISECOND, 15, SECOND);
doubling!(/** 0.1 ms to 52.4288 s. */ FROM_100US_TO_52S: MILLISECOND / 10, 20, SECOND);
doubling!(/** 0.1 ms to 3.2768 s. */ FROM_100US_TO_3S: MILLISECOND / 10, 16, SECOND);
doubling!(/** 1 s to 8388608 s. */ FROM_1S_TO_97DAYS: SECOND, 24, SECOND);
doubling!(/** 0.5 ms to 4096 ms. */ FROM_500US_TO_4S_IN_MS: MILLISECOND / 2, 14, MILLISECOND);
doubling!(/** 1 ms to 4096 ms. */ FROM_1MS_TO_4S_IN_MS: MILLISECOND, 13, MILLISECOND);
doubling!(/** 100 ms to 819200 ms. */ FROM_100MS_TO_819S_IN_MS: 100 * MILLISECOND, 14, MILLISECOND);
doubling!(/** 0.5 ms to 2.048 s. */ FROM_500US_TO_2S: MILLISECOND / 2, 13, SECOND);

/// The default bounds of gRPC histograms, 5 ms to 10 s.
pub static GRPC: Buckets = Buckets {
    bounds: &[0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0],
    nanos: &[
        5 * MILLISECOND,
        10 * MILLISECOND,
        25 * MILLISECOND,
        50 * MILLISECOND,
        100 * MILLISECOND,
        250 * MILLISECOND,
        500 * MILLISECOND,
        SECOND,
        2500 * MILLISECOND,
        5 * SECOND,
        10 * SECOND,
    ],
    nanos_per_unit: SECOND,
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_bounds_equal_etcds() {
        let last = |buckets: &Buckets| *buckets.bounds.last().unwrap();
        let all = [
            (&FROM_1MS_TO_8S, 8.192),
            (&FROM_100MS_TO_410S, 409.6),
            (&FROM_10MS_TO_655S, 655.36),
            (&FROM_10MS_TO_164S, 163.84),
            (&FROM_100US_TO_52S, 52.4288),
            (&FROM_1S_TO_97DAYS, 8_388_608.0),
        ];
        for (buckets, bound) in all.into_iter().chain([
            (&FROM_100MS_TO_51S, 51.2),
            (&FROM_100US_TO_3S, 3.2768),
            (&FROM_500US_TO_4S_IN_MS, 4096.0),
            (&FROM_1MS_TO_4S_IN_MS, 4096.0),
            (&FROM_100MS_TO_819S_IN_MS, 819_200.0),
            (&FROM_500US_TO_2S, 2.048),
            (&GRPC, 10.0),
        ]) {
            assert_eq!(last(buckets), bound);
            assert_eq!(buckets.bounds.len(), buckets.nanos.len());
        }
    }
}
