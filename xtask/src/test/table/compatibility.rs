//! Suites that compare Quorate with etcd, or mix both.

use crate::test::suite::Load::{Alone, Shared};
use crate::test::suite::Need::{Built, CargoLock, Installed, Program, Root};
use crate::test::suite::{Build, Suite, suite};

pub fn comparisons() -> Vec<Suite> {
    vec![
        suite("differential", "random requests of the v3 API get etcd's responses")
            .short(Shared, "{checked}/e2e differential --ours {checked} {3.4} {3.5} {3.6} {3.7} --count 2000")
            .full(Shared, "{checked}/e2e differential --ours {checked} {3.4} {3.5} {3.6} {3.7} --seeds $(seeds 1 2)"),
        suite("auth-differential", "random users, roles and permissions have the same effect as in etcd")
            .short(Shared, "{checked}/e2e auth-differential --ours {checked} {3.4} {3.5} {3.6} {3.7} --count 2000")
            .full(
                Shared,
                "{checked}/e2e auth-differential --ours {checked} {3.4} {3.5} {3.6} {3.7} --count 6000 \\
                 --seeds $(seeds 1 2 3)",
            ),
        suite("v2-differential", "random requests of the v2 API get etcd's responses")
            .short(Shared, "{checked}/e2e v2-differential --ours {checked} {3.4} --count 2000")
            .full(Shared, "{checked}/e2e v2-differential --ours {checked} {3.4} --count 10000 --seeds $(seeds 1 2)"),
        suite("gateway", "many more random calls of the JSON gateway than in `cargo test` get etcd's responses")
            .needs(&[Built(Build::Debug), CargoLock, Installed("references")])
            .full(
                Shared,
                "QUORATE_GATEWAY_CALLS=30000 cargo test --test programs gateway::differential | tee $TMPDIR/out
                 grep -q 'result: ok. [1-9]' $TMPDIR/out",
            ),
        suite("transcripts", "the command-line programs print what etcd's print")
            .short(Shared, "{checked}/e2e transcripts --ours {checked}"),
        // The sessions that the short form omits measure times, so they need the optimised server.
        suite("v2-transcripts", "the v2 API and its command line answer as in recorded sessions of etcd")
            .needs(&[Program("curl"), Program("openssl")])
            .short(
                Shared,
                "keys=keys-basic,keys-conditions,keys-directories,keys-encoding,keys-in-order
                 keys+=,keys-no-value,keys-parameter-errors
                 api=watch-basic,watch-delete-and-refresh,watch-history
                 api+=,auth-api,members-api,discovery,discovery-yaml,proxy
                 cli=cli-keys,cli-directories,cli-formats,cli-requests,cli-flags-and-environment,auth-cli,tls,backup
                 {checked}/e2e transcripts --ours {checked} --suite v2 --only $keys,$api,$cli",
            )
            .full(Alone, "{checked}/e2e transcripts --ours {release} --suite v2"),
        suite("interchange", "etcd and Quorate run on each other's data directories, snapshots and backups")
            .needs(&[Program("curl")])
            .short(
                Shared,
                "{checked}/e2e interchange --ours {checked} {3.4} {3.5} {3.6} {3.7} --bbolt {cache}/bin/bbolt
                 tests/compatibility/v2-backup/run --ours {checked} {3.4}
                 tests/compatibility/key-index/run --ours {checked} {3.7}",
            ),
        suite("released", "the data, flags, commands and metrics of earlier releases of Quorate still work")
            .short(Shared, "tests/compatibility/released/run --ours {checked}"),
        suite("tls", "TLS works between Quorate, etcd, curl, Go, OpenSSL and Java")
            .needs(&[Program("curl"), Program("openssl"), Program("go"), Program("java")])
            .short(
                Shared,
                "tests/compatibility/tls/run --ours {checked} {3.5.1}
                 tests/compatibility/tls/algorithms/run --ours {checked} {3.4} {3.5} {3.6} {3.7}",
            ),
        suite("tls-table", "the same certificates are accepted as by Go's library")
            .needs(&[Program("go"), Program("openssl"), Program("cfssl")])
            .short(Shared, "tests/compatibility/tls/table/run --ours {checked}"),
    ]
}

pub fn mixed_clusters() -> Vec<Suite> {
    vec![
        suite("mixed-old", "members of etcd 3.4 and 3.5.1 are replaced by Quorate and back, under v3 and v2 load")
            .needs(&[Program("curl"), Program("setpriv")])
            .short(
                Shared,
                "{checked}/e2e mixed --ours {checked} {3.4} {3.5.1} --pause-ms 100 \\
                 --scenarios return-3.5.1,in-place-3.4,found-3.4",
            )
            .full(Shared, "{checked}/e2e mixed --ours {checked} {3.4} {3.5.1} --pause-ms 2000"),
        suite("mixed", "members of the newest etcd are replaced by Quorate and back, with logins, leases and learners")
            .needs(&[Program("curl"), Program("setpriv")])
            .short(Shared, "{checked}/e2e mixed --ours {checked} {3.7} --pause-ms 0")
            .full(Shared, "{checked}/e2e mixed --ours {checked} {3.5} {3.6} {3.7}"),
        suite("mixed-auth", "users, roles and tokens work in clusters of Quorate and etcd")
            .needs(&[Program("curl"), Program("setpriv")])
            .short(Shared, "{checked}/e2e mixed-auth --ours {checked} {3.4} {3.5.1} {3.7} --clusters 3.4+3.5.1,3.7")
            .full(Shared, "{checked}/e2e mixed-auth --ours {checked} {3.4} {3.5.1} {3.5} {3.6} {3.7} --stopped 2,0"),
        suite("mixed-random", "random log entries lead to the same database in members of Quorate and etcd")
            .needs(&[Program("setpriv")])
            .short(Shared, "{checked}/e2e mixed-random --ours {checked} {3.5} {3.6} {3.7} --rounds 5")
            .full(
                Shared,
                "{checked}/e2e mixed-random --ours {checked} {3.5} {3.6} {3.7} --rounds 40 --seed $(seeds 1)",
            ),
        suite("entries", "each release of etcd applies every kind of log entry that Quorate proposes beside it")
            .short(Shared, "tests/compatibility/entries/run --ours {checked} {3.4} {3.5.1} {3.5} {3.6} {3.7}")
            .full(Shared, "tests/compatibility/entries/run --ours {checked} {3.4} {3.5.1} {3.5} {3.6} {3.7} --full"),
        suite("trial", "a learner of Quorate compares and archives the data of etcd's members, which don't notice it")
            .needs(&[Program("curl"), Program("openssl")])
            .short(Shared, "tests/compatibility/trial/run --ours {checked} {3.5} {3.6} {3.7}")
            .full(Shared, "tests/compatibility/trial/run --ours {checked} {3.5} {3.6} {3.7} --full"),
        suite(
            "mixed-failover",
            "beside etcd or the previous release, no write is applied twice, and no more requests fail",
        )
        .needs(&[Root, Program("nft"), Installed("references"), Installed("etcd-3.4"), Installed("previous")])
        .full(
            Shared,
            "{release}/bench failover --mixed --rounds 1 --server ours={release}/etcd \\
                 --events kill-leader,restart-leader,move-leader,remove-leader,pause-leader,deaf-leader \\
                 --server 3.4={cache}/etcd-3.4/etcd --server 3.5={cache}/references/3.5/etcd \\
                 --server 3.6={cache}/references/3.6/etcd --server 3.7={cache}/references/3.7/etcd \\
                 --server previous={cache}/previous/etcd",
        ),
    ]
}
