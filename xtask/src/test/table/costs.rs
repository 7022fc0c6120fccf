//! Suites about memory and speed.

use crate::test::suite::Load::{Alone, Background, Shared};
use crate::test::suite::Need::{Disk, Installed, Program, Root};
use crate::test::suite::{Suite, suite};

/// Verdicts about memory and speed.
pub fn resources() -> Vec<Suite> {
    vec![
        suite("micro", "no microbenchmark takes 10 % more instructions than tests/speed/bench/accepted.txt says")
            .needs(&[Installed("valgrind")])
            .full(Background, "{release}/micro check"),
        suite("transfer", "a large database reaches a new member with bounded memory at both ends")
            .needs(&[Disk])
            .short(Shared, "{checked}/e2e transfer --ours {checked} --mib 256")
            .full(Shared, "{checked}/e2e transfer --ours {release} --mib 2048"),
        suite("million-keys", "a million keys are imported, exported and searched quickly and in bounded memory")
            .needs(&[Disk])
            .full(Alone, "tests/speed/million-keys/run --ours {release}"),
        suite("archive-cost", "a large database is archived and restored in bounded memory")
            .outer(&[
                "tests/faults/archive",
                "crates/core/archive",
                "crates/net/archivestore",
                "crates/server/archive-driver",
                "crates/tools/etcdutl/src/archive",
            ])
            .needs(&[Disk])
            .short(Shared, "tests/faults/archive/cost --ours {checked} --bench {debug}/bench --rounds 0 --mib 512")
            .full(Alone, "tests/faults/archive/cost --ours {release} --rounds 3 --seconds 3 --mib 4096"),
        suite(
            "overload",
            "clients that list everything don't exhaust a member's memory; in full, nor delay small calls",
        )
        .outer(&[
            "tests/speed/bench",
            "crates/net/memory-budget",
            "crates/net/httpserver",
            "crates/server/admission",
            "crates/server/grpc/src/kv",
            "crates/server/grpc/src/large",
        ])
        .needs(&[Root, Disk, Installed("references")])
        .short(
            Shared,
            "{debug}/bench overload --server ours={checked}/etcd --server 3.7={cache}/references/3.7/etcd \\
                 --memory-mib 256 --database-mib 320 --seconds 4 --judge-latency false",
        )
        .full(
            Alone,
            "{release}/bench overload --server ours={release}/etcd --server 3.7={cache}/references/3.7/etcd \\
                 --memory-mib 1024 --database-mib 2048 --seconds 60",
        ),
        suite("bench-setup", "the benchmarks can run Quorate and etcd with the settings that `etcdutl init` writes")
            .outer(&["tests/speed/bench", "tests/support/testkit/src/production.rs", "crates/tools/etcdutl/src/setup"])
            .needs(&[Installed("references")])
            .short(
                Shared,
                "{debug}/bench compare --server ours={checked}/etcd --server 3.7={cache}/references/3.7/etcd \\
                 --rows spread-put-100 --rounds 1 --seconds 0.2",
            ),
        suite("misbehaving-clients", "clients that don't read, don't finish or leak harm nobody else, by any call")
            .needs(&[Root])
            .full(Alone, "tests/faults/misbehaving-clients/run --ours {release} --full"),
        suite("wakeups", "writes and reads take few sleeps and system calls, with 2 client threads and with 32")
            .outer(&[
                "tests/speed/wakeups",
                "crates/net/peer",
                "crates/server/grpc",
                "crates/server/runtime",
                "crates/server/watchers",
                "crates/server/member",
                "crates/server/serve/src/clients",
            ])
            .needs(&[Root, Program("strace")])
            .short(Shared, "tests/speed/wakeups/run --ours {checked}"),
        suite("contention", "32 client threads change each shared word at most once in two requests")
            .needs(&[Root, Program("objdump")])
            .full(Shared, "tests/speed/contention/run --ours {release}"),
        suite("fairness", "a user gets its share beside one that writes without pause")
            .needs(&[Disk])
            .full(Alone, "{release}/bench fairness --server ours={release}/etcd --seconds 5 --rounds 3"),
        suite("services-cost", "10,000 health checks are cheap; a DNS answer costs a fifth of CoreDNS's and Consul's")
            .needs(&[Installed("services"), Installed("services-full"), Installed("references"), Program("dig")])
            .full(Alone, "tests/deployment/services/cost --ours {release}"),
        // The hour passes by a clock that skips the pauses between polls. The second run is in real time.
        suite("console-hour", "pages of the console that stay open for an hour don't grow")
            .needs(&[Installed("console"), Installed("browser")])
            .full(
                Shared,
                "tests/deployment/console/run --ours {release} --only cost --keys 20000 --minutes 60
                 tests/deployment/console/run --ours {release} --only cost --keys 20000 --minutes 5 --full",
            ),
        suite("console-cost", "the console is small and quick with a million keys")
            .needs(&[Installed("console"), Installed("browser")])
            .full(
                Alone,
                "tests/deployment/console/run --ours {release} --only cost --keys 1000000 --rounds 9 --first-view-ms 300",
            ),
    ]
}

/// Apart from `limits`, these fail only if a server or a request does. docs/performance.md has the commands for precise figures.
pub fn figures() -> Vec<Suite> {
    vec![
        suite("failover", "figures: no request fails at the other members when one member or link does")
            .only_by_name()
            .needs(&[Root, Disk, Program("nft"), Program("cc"), Installed("references")])
            .full(
                Alone,
                "{release}/bench failover --rounds 1 --server ours={release}/etcd \\
                 --server 3.7={cache}/references/3.7/etcd",
            ),
        suite("limits", "figures: Quorate breaks no earlier than etcd as disks, links, resources or crowds get worse")
            .only_by_name()
            .needs(&[Root, Disk, Program("nft"), Program("cc"), Installed("references"), Installed("limits")])
            .full(
                Alone,
                "{release}/bench limits --server Quorate={release}/etcd --server etcd={cache}/references/3.7/etcd \\
                 --clients {cache}/bin/limits-clients --directory {cache}/limits",
            ),
        suite("interfaces", "figures: the CPU time of every call, command and proxy, compared with etcd")
            .only_by_name()
            .needs(&[Disk, Installed("references")])
            .full(
                Alone,
                "{release}/bench interfaces --server ours={release}/etcd --server etcd={cache}/references/3.7/etcd \\
                 --v2-reference {cache}/references/3.5/etcd",
            ),
        suite("bench", "figures: throughput, latency and memory, compared with etcd")
            .only_by_name()
            .needs(&[Root, Disk, Program("nft"), Program("mkfs.ext4"), Installed("references"), Installed("benchmark")])
            .full(
                Alone,
                "export PATH=$PATH:{cache}/bin
                 servers=(--server ours={static}/etcd --server 3.7={cache}/references/3.7/etcd)
                 bench() { {release}/bench \"$@\" \"${servers[@]}\"; }
                 bench compare --rows all --rounds 1 --seconds 1
                 # The echo server, which shows the least cost of a call, has no TLS.
                 bench compare --server echo=echo --plain --rows range-100 --rounds 1 --seconds 1
                 bench kubernetes --load b --fraction 0.02 --minutes 2 --compact-every 15 --interval 10 \\
                     --directory {cache}/kubernetes-load
                 bench database --keys 200000 --maintenance
                 bench auth --rounds 1 --seconds 1
                 bench sweep --names clients,members --rounds 1 --seconds 1 --directory {cache}/sweeps",
            ),
    ]
}
