//! Suites with failing machines, careless operators and bad input.

use crate::test::suite::Load::{Alone, Background, Shared};
use crate::test::suite::Need::{Built, CargoLock, Disk, File, Installed, Program, Registry, Root};
use crate::test::suite::{Build, Suite, suite};

pub fn simulations() -> Vec<Suite> {
    vec![
        // From 500 seeds on, the run fails if a kind of event has never occurred.
        suite("sim", "simulated clusters keep all promises while messages, disks and members fail")
            .short(Background, "{checked}/sim --seeds 80")
            .full(Background, "{checked}/sim --from $(seeds 1) --seeds 500"),
        // `cargo test` has the short form.
        suite("sim-progress", "with one faulty member or link, each request at another member succeeds in time")
            .full(Background, "{checked}/sim --progress --from $(seeds 1) --seeds 5000"),
        // `cargo test` has the short form.
        suite("sim-slow-disks", "with syncs of up to four election timeouts, writes go on and elections stay few")
            .full(Background, "{checked}/sim --slow-disks --from $(seeds 1) --seeds 1000"),
        suite("sim-archive", "an archive restores to what a simulated cluster had, while its store fails too")
            .short(Background, "{checked}/sim --archive --from 10001 --seeds 30")
            .full(Background, "{checked}/sim --archive --from $(seeds 10001) --seeds 500"),
        suite("sim-tamper", "what an archive calls restorable restores, although its store loses and hides objects")
            .short(Background, "{checked}/sim --tamper --from 20001 --seeds 15")
            .full(Background, "{checked}/sim --tamper --from $(seeds 20001) --seeds 500"),
        suite("sim-damage", "simulated clusters with damaged files give no wrong value, and repair themselves")
            .short(Background, "{checked}/sim --damage --from 30001 --seeds 12")
            .full(Background, "{checked}/sim --damage --from $(seeds 30001) --seeds 400"),
        suite("sim-differ", "simulated members whose data differs find that out, and keep the right data")
            .short(Background, "{checked}/sim --differ --from 40001 --seeds 12")
            .full(Background, "{checked}/sim --differ --from $(seeds 40001) --seeds 400"),
        suite("sim-operator", "simulated clusters keep their promises under a careless operator")
            .short(Background, "{checked}/sim --operator --seeds 30")
            .full(Background, "{checked}/sim --operator --from $(seeds 1) --seeds 2000"),
        suite("sim-soak", "a simulated cluster keeps its promises for a long time")
            .full(Background, "{checked}/sim --soak --steps 300000 --seed $(seeds 1)"),
    ]
}

pub fn faults() -> Vec<Suite> {
    vec![
        suite(
            "proxy-comparison",
            "what works at a member works through the gRPC proxy, with many more seeds than in `cargo test`",
        )
        .needs(&[Built(Build::Debug), CargoLock, Installed("references")])
        .full(
            Shared,
            "QUORATE_SEEDS=$(seeds 0)..$(seeds 300) \\
                   cargo test --test programs comparison::what_works_at_a_member | tee $TMPDIR/out
                 grep -q 'ok. 1 passed' $TMPDIR/out
                 QUORATE_SEEDS=$(seeds 0)..$(seeds 100) \\
                   cargo test --test programs comparison::what_works_at_etcd | tee $TMPDIR/out
                 grep -q 'ok. 2 passed' $TMPDIR/out",
        ),
        suite("usage", "the counted usage equals a full count after many more writes than in `cargo test`")
            .needs(&[Built(Build::Debug), CargoLock])
            .full(
                Shared,
                "QUORATE_OPERATIONS=100000 cargo test -p quorate -p mvcc usage_equals_a_full_count | tee $TMPDIR/out
                 grep -q 'result: ok. [1-9]' $TMPDIR/out",
            ),
        suite("sanitizer", "the allocator's cache passes AddressSanitizer")
            .short(Background, "tests/faults/sanitizer/run"),
        suite("crash", "no acknowledged write is lost when a server is killed")
            .needs(&[Disk])
            .short(Shared, "{checked}/e2e crash --ours {checked} --cycles 10")
            .full(Shared, "{checked}/e2e crash --ours {checked} --cycles 60 --production --seed $(seeds 1)"),
        suite("failpoints", "no acknowledged write is lost when a member panics at any failpoint")
            .short(Shared, "{checked}/e2e failpoints --ours {checked}"),
        suite("robustness", "etcd's own robustness tests find no violation")
            .needs(&[Root, Installed("robustness")])
            .full(Alone, "tests/faults/robustness/run --ours {checked}"),
        suite(
            "planted",
            "the tests of the crates catch planted bugs; the short form only checks that the patches apply",
        )
        .needs(&[Registry, Program("git"), Program("rsync")])
        .short(Background, "tests/mutations/planted/run --check")
        .full(Background, "tests/mutations/planted/run"),
        suite("cluster-faults", "real clusters keep all promises on bad networks and disks")
            .needs(&[Root, File("/dev/fuse"), Program("nft")])
            .short(
                Shared,
                "{checked}/e2e cluster-faults --ours {checked} --sizes 2,4 --hold-ms 2000 \\
                 --phases network3,disks3,full3,sizes,split",
            )
            .full(
                Shared,
                "phases=network5,network3,disks3,full3,stall3,sizes,split
                 {checked}/e2e cluster-faults --ours {checked} --phases $phases --rounds 2 --hold-ms 8000 \\
                 --production --seed $(seeds 1)",
            ),
        suite(
            "doctor",
            "`etcdctl doctor` and the console name each fault of a real cluster, and their advice fixes it",
        )
        .needs(&[Root, Program("nft"), Program("cc"), Program("curl"), Program("openssl")])
        .short(Shared, "tests/faults/doctor/run --ours {checked} {3.6}")
        .full(Shared, "tests/faults/doctor/run --ours {checked} {3.6} --full"),
        suite("damage", "real members never serve damaged data, and repair themselves or say what to do")
            .short(Shared, "tests/faults/damage/run --ours {checked} {3.7}")
            .full(Shared, "tests/faults/damage/run --ours {checked} {3.7} --full"),
        suite("autopilot", "real members found, join and repair their cluster, also beside etcd, and place its leader")
            .needs(&[Program("cc"), Program("openssl")])
            .short(Shared, "tests/faults/autopilot/run --ours {checked} {3.5} {3.7}")
            .full(Alone, "tests/faults/autopilot/run --ours {checked} {3.5} {3.7} --full"),
        suite("operator", "real clusters keep their promises under a careless operator, also beside etcd")
            .needs(&[Root, Program("nft"), Program("setpriv")])
            .short(Shared, "{checked}/operator-real --ours {checked} {3.5} {3.7} --from 40 --seeds 6 --jobs 4")
            .full(
                Shared,
                "{checked}/operator-real --ours {checked} {3.5} {3.7} {previous} --from $(seeds 1) \\
                 --minutes 45 --jobs 4 --production",
            ),
        suite("operator-procedures", "what people do to the files works wherever it works with etcd")
            .needs(&[Root, Program("nft"), Program("setpriv")])
            .short(Shared, "{checked}/operator-real --procedures --ours {checked} {3.7} --seeds 16 --jobs 6")
            .full(
                Shared,
                "{checked}/operator-real --procedures --ours {checked} {3.7} --from $(seeds 1) --seeds 500 \\
                 --jobs 6 --production",
            ),
        suite("operator-can-stop", "what `can-stop` and `doctor` call safe is safe, beside broken links and disks")
            .needs(&[Root, Program("nft"), Program("setpriv"), Program("cc")])
            .short(Shared, "{checked}/operator-real --can-stop --ours {checked} {3.7} --from 9 --seeds 3")
            .full(
                Shared,
                "{checked}/operator-real --can-stop --ours {checked} {3.7} --from $(seeds 1) --minutes 45 \\
                 --jobs 8 --production",
            ),
        suite(
            "operator-upgrade",
            "an upgrade and the way back keep writes and settings; `doctor` judges the last release",
        )
        .needs(&[Root, Program("nft"), Program("setpriv")])
        .full(
            Shared,
            "operator() { {checked}/operator-real --ours {checked} {3.7} {previous} --production \"$@\"; }
                 operator --upgrade
                 actions='cluster-size 3; dns 1,2,3; bootstrap previous 1,2,3'
                 for machine in 1 2 3; do actions+=\"; settle; impair large $machine; wait 25000; partition none\"; done
                 operator --replay \"$actions\"",
        ),
        suite("archive", "archives in MinIO and Azurite restore after faults; a lost majority is recovered")
            .needs(&[Installed("stores"), Program("curl"), Program("openssl")])
            .short(Shared, "tests/faults/archive/run --ours {checked} {3.7}")
            .full(Shared, "tests/faults/archive/run --ours {checked} {3.7} --full --seed $(seeds 1)"),
    ]
}

pub fn bad_input() -> Vec<Suite> {
    vec![
        suite("hostile", "bad input from clients, damaged files and a full disk do no harm")
            .needs(&[Root])
            .short(Shared, "{checked}/e2e hostile --ours {checked} --rounds 40")
            .full(Shared, "{checked}/e2e hostile --ours {checked} --rounds 400"),
        suite("v2-hostile", "bad requests of the v2 API do no harm")
            .short(Shared, "{checked}/e2e v2-hostile --ours {checked} {3.4} --rounds 500")
            .full(Shared, "{checked}/e2e v2-hostile --ours {checked} {3.4} --rounds 10000"),
        suite("hostile-peer", "bad input from peers does no harm, and gets etcd's responses")
            .short(Shared, "{checked}/e2e hostile-peer --ours {checked} {3.7} --rounds 20")
            .full(Shared, "{checked}/e2e hostile-peer --ours {checked} {3.5} {3.6} {3.7} --rounds 200"),
        suite("attacks", "clients without permission can't read or change data")
            .short(Shared, "{checked}/e2e attacks --ours {checked} {3.5.1}"),
        suite("fuzz", "no decoder panics on inputs that are guided by coverage; `cargo test` gives them random ones")
            .needs(&[Installed("fuzz")])
            .full(Background, "tests/faults/fuzz/run 60"),
    ]
}
