//! All suites: what each proves, needs and may cost. [`super::suite`] explains the placeholders of the commands.
//!
//! The costs are those of two slow cores, beside other suites; a run prints the measured ones.

use super::suite::Load::{Alone, Background, Percent};
use super::suite::Need::{Built, CargoLock, Disk, File, Installed, Program, Registry, Root};
use super::suite::{Build, Suite, suite};

pub fn suites() -> Vec<Suite> {
    let groups = [
        builds,
        source,
        comparisons,
        mixed_clusters,
        simulations,
        faults,
        bad_input,
        users,
        kubernetes,
        packages,
        resources,
        figures,
    ];
    groups.into_iter().flat_map(|group: fn() -> Vec<Suite>| group()).collect()
}

fn builds() -> Vec<Suite> {
    vec![
        // There are no examples. Asking for them makes Cargo resolve the features of `cargo test`, and reuse its build.
        suite("build-debug", "the programs of the short forms compile").needs(&[Registry, CargoLock]).short(
            700,
            Percent(200),
            "cargo build --locked --bins --examples -p quorate -p e2e -p sim -p operator-real -p bench
             mkdir -p {debug}
             ln -f ${CARGO_TARGET_DIR:-target}/debug/{etcd,etcdctl,etcdutl,e2e,sim,operator-real,bench} {debug}",
        ),
        suite("build-debug-static", "the programs link statically")
            .needs(&[Registry, CargoLock, Built(Build::Debug), Program("readelf")])
            .short(60, Percent(100), "packaging/binaries dev {debug-static}"),
        // No short form may need this build: it would add a third to their time.
        suite("build-release", "the optimised programs compile").needs(&[Registry]).full(
            900,
            Percent(120),
            "cargo build --release -p quorate -p bench --locked
             mkdir -p {release}
             ln -f ${CARGO_TARGET_DIR:-target}/release/{etcd,etcdctl,etcdutl,bench,micro} {release}",
        ),
        suite("build-checked", "the programs of the long forms compile").needs(&[Registry]).full(
            600,
            Percent(120),
            "cargo build --profile checked --locked -p quorate -p e2e -p sim -p operator-real",
        ),
        suite("build-static", "the optimised programs link statically")
            .needs(&[Registry, Built(Build::Release), Program("readelf")])
            .full(60, Percent(100), "packaging/binaries release {static}"),
        // In a target folder of its own, so that it doesn't hold Cargo's lock on the debug build.
        suite("build-arm64", "the programs compile and link for arm64").needs(&[Registry, Installed("arm64")]).full(
            400,
            Background,
            "QUORATE_ARCH=arm64 CARGO_TARGET_DIR={arm64} packaging/binaries dev {arm64}",
        ),
        suite("dist", "the programs of a release build, and fit the profile that optimises them; only by name")
            .needs(&[Registry, Installed("llvm"), Program("readelf")])
            .full(2400, Background, "packaging/binaries dist")
            .only_by_name(),
    ]
}

fn source() -> Vec<Suite> {
    vec![
        suite("fmt", "the Rust code is formatted").short(
            5,
            Percent(90),
            "for folder in . recipes/rust tests/clients/rust crates/core/*/fuzz; do
               (cd $folder && cargo fmt --check $([ $folder != . ] || echo --all))
             done",
        ),
        suite("clippy", "the Rust code has no warnings").needs(&[Registry]).short(480, Background, "tests/clippy"),
        suite("codegen", "generated code is fresh").needs(&[Registry, CargoLock]).short(
            90,
            Background,
            "{xtask} codegen --check",
        ),
        suite("cargo-features", "the tests of one crate reuse the build of all").needs(&[Registry]).short(
            20,
            Percent(70),
            "{xtask} features",
        ),
        suite("layers", "crates depend on each other only in the permitted order").needs(&[Registry]).short(
            25,
            Percent(70),
            "{xtask} layers",
        ),
        suite("dependencies", "the licences, sources and duplicates of all dependencies are those that deny.toml permits")
            .needs(&[Registry, Installed("release-tools")])
            .short(
                5,
                Percent(60),
                "{cache}/release-tools/bin/cargo-deny --locked check --deny warnings licenses sources bans",
            ),
        suite("advisories", "no dependency has a known vulnerability, if the database of advisories can be downloaded")
            .needs(&[Registry, Installed("release-tools")])
            .short(5, Percent(60), "packaging/advisories"),
        suite("workflows", "the GitHub workflows pass actionlint, and their commands are scripts of this repository")
            .needs(&[Installed("release-tools"), Program("shellcheck")])
            .short(
                2,
                Percent(60),
                "{cache}/release-tools/bin/actionlint .github/workflows/*.yml
                 if grep 'uses: [^.]' .github/workflows/*.yml | grep -vE '@[0-9a-f]{40} '; then
                   echo 'these actions are not pinned by commit' && exit 1
                 fi
                 sed -n 's/^[ -]*run: *//p' .github/workflows/*.yml | while read -r script _; do
                   [ -x \"$script\" ] || { echo \"$script is not a script of this repository\" && exit 1; }
                 done",
            ),
        suite("links", "the links of the documentation lead somewhere").short(5, Percent(50), "{xtask} links"),
        suite("python", "typed Python code has no errors").needs(&[Installed("python")]).short(
            30,
            Background,
            "export PATH={cache}/venv/bin:$PATH MYPY_CACHE_DIR={cache}/mypy
             types() { mypy --disallow-untyped-defs --scripts-are-modules \"$@\"; }
             types --ignore-missing-imports recipes/python
             types tests/harness.py tests/archive/{*.py,run,cost}
             MYPYPATH=tests types tests/released/{*.py,run}
             MYPYPATH=tests types tests/misbehaving-clients/{*.py,run}
             MYPYPATH=tests types tests/contention/{*.py,run}
             MYPYPATH=tests types tests/million-keys/run
             MYPYPATH=tests types tests/key-index/run
             MYPYPATH=tests types tests/damage/{*.py,run}
             MYPYPATH=tests types tests/doctor/{*.py,run}
             MYPYPATH=tests types tests/autopilot/{*.py,run}
             MYPYPATH=tests types tests/services/{*.py,run,cost}
             MYPYPATH=tests:tests/kubernetes types tests/chart/{*.py,run,render}
             MYPYPATH=tests types tests/production/{*.py,run}
             MYPYPATH=tests types tests/wakeups/run
             MYPYPATH=tests types tests/kubernetes/upstream/{run,recorder/etcd}
             MYPYPATH=tests:tests/tutorials types --follow-imports=silent tests/kubernetes/{measure,programs.py,failover.py}
             ruff check --no-cache --ignore E402 tests/wakeups/run tests/kubernetes/{measure,programs.py,failover.py,upstream/{run,recorder/etcd}}
             ruff check --no-cache --ignore E402 tests/chart/{*.py,run,render} tests/{key-index,million-keys}/run
             ruff check --no-cache --ignore E402 tests/harness.py tests/{autopilot,contention,damage,doctor,misbehaving-clients,monitoring,production,released}/{*.py,run}
             ruff check --no-cache --ignore E402 tests/services/{*.py,run,cost}",
        ),
        suite("go-vet", "the Go code that starts servers has no warnings")
            .needs(&[Installed("kubernetes-storage"), Installed("clients"), Program("go")])
            .short(
                20,
                Percent(100),
                "cd tests/kubernetes/upstream
                 diff <(gofmt -l server envtest ../../clients/go/failover) /dev/null
                 go vet -C ../../clients/go ./failover
                 go vet go.etcd.io/etcd/server/v3/embed",
            ),
        suite("shellcheck", "the scripts that run the tests and make a release have no warnings").needs(&[Program("shellcheck")]).short(
            5,
            Percent(90),
            "shellcheck .ci/run xtask/src/test/*.sh tests/{clippy,environment,install,harness.sh,console/install} \\
             tests/{arm64,fuzz,sanitizer}/run tests/packages/publish tests/kubernetes/upstream/build \\
             packaging/{advisories,architecture,build,publish,release,sbom,version} crates/tools/etcdutl/src/setup/install.sh",
        ),
    ]
}

fn comparisons() -> Vec<Suite> {
    vec![
        suite("differential", "random requests of the v3 API get etcd's responses")
            .short(40, Percent(70), "{debug}/e2e differential --ours {debug} {3.4} {3.5} {3.6} {3.7} --count 2000")
            .full(
                800,
                Percent(60),
                "{checked}/e2e differential --ours {checked} {3.4} {3.5} {3.6} {3.7} --seeds $(seeds 1 2)",
            ),
        suite("auth-differential", "random users, roles and permissions have the same effect as in etcd")
            .short(30, Percent(60), "{debug}/e2e auth-differential --ours {debug} {3.4} {3.5} {3.6} {3.7} --count 2000")
            .full(
                300,
                Percent(70),
                "{checked}/e2e auth-differential --ours {checked} {3.4} {3.5} {3.6} {3.7} --count 6000 \\
                 --seeds $(seeds 1 2 3)",
            ),
        suite("v2-differential", "random requests of the v2 API get etcd's responses")
            .short(15, Percent(30), "{debug}/e2e v2-differential --ours {debug} {3.4} --count 2000")
            .full(
                200,
                Percent(50),
                "{checked}/e2e v2-differential --ours {checked} {3.4} --count 10000 --seeds $(seeds 1 2)",
            ),
        suite("gateway", "many more random calls of the JSON gateway than in `cargo test` get etcd's responses")
            .needs(&[Built(Build::Debug), CargoLock, Installed("references")])
            .full(
                300,
                Percent(100),
                "QUORATE_GATEWAY_CALLS=30000 cargo test --test programs gateway::differential | tee $TMPDIR/out
                 grep -q 'result: ok. [1-9]' $TMPDIR/out",
            ),
        suite("transcripts", "the command-line programs print what etcd's print").short(
            40,
            Percent(60),
            "{debug}/e2e transcripts --ours {debug}",
        ),
        // The sessions that the short form omits measure times, so they need the optimised server.
        suite("v2-transcripts", "the v2 API and its command line answer as in recorded sessions of etcd")
            .needs(&[Program("curl"), Program("openssl")])
            .short(
                20,
                Percent(100),
                "keys=keys-basic,keys-conditions,keys-directories,keys-encoding,keys-in-order
                 keys+=,keys-no-value,keys-parameter-errors
                 api=watch-basic,watch-delete-and-refresh,watch-history
                 api+=,auth-api,members-api,discovery,discovery-yaml,proxy
                 cli=cli-keys,cli-directories,cli-formats,cli-requests,cli-flags-and-environment,auth-cli,tls,backup
                 {debug}/e2e transcripts --ours {debug} --suite v2 --only $keys,$api,$cli",
            )
            .full(70, Alone, "{debug}/e2e transcripts --ours {release} --suite v2"),
        suite("interchange", "etcd and Quorate run on each other's data directories, snapshots and backups")
            .needs(&[Program("curl")])
            .short(
                430,
                Percent(20),
                "{debug}/e2e interchange --ours {debug} {3.4} {3.5} {3.6} {3.7} --bbolt {cache}/bin/bbolt
                 tests/v2-backup/run --ours {debug} {3.4}
                 tests/key-index/run --ours {debug} {3.7}",
            ),
        suite("released", "the data, flags, commands and metrics of earlier releases of Quorate still work").short(
            10,
            Percent(40),
            "tests/released/run --ours {debug}",
        ),
        suite("tls", "TLS works between Quorate, etcd and curl").needs(&[Program("curl"), Program("openssl")]).short(
            50,
            Percent(20),
            "tests/tls/run --ours {debug} {3.5.1}",
        ),
        suite("tls-table", "the same certificates are accepted as by Go's library")
            .needs(&[Program("go"), Program("openssl"), Program("cfssl")])
            .short(10, Percent(70), "tests/tls/table/run --ours {debug}"),
    ]
}

fn mixed_clusters() -> Vec<Suite> {
    vec![
        suite("mixed-old", "members of etcd 3.4 and 3.5.1 are replaced by Quorate and back, under v3 and v2 load")
            .needs(&[Program("curl"), Program("setpriv")])
            .short(
                100,
                Percent(80),
                "{debug}/e2e mixed --ours {debug} {3.4} {3.5.1} --pause-ms 100 \\
                 --scenarios return-3.5.1,in-place-3.4,found-3.4",
            )
            .full(450, Percent(80), "{checked}/e2e mixed --ours {checked} {3.4} {3.5.1} --pause-ms 2000"),
        suite("mixed", "members of the newest etcd are replaced by Quorate and back, with logins, leases and learners")
            .needs(&[Program("curl"), Program("setpriv")])
            .short(60, Percent(80), "{debug}/e2e mixed --ours {debug} {3.7} --pause-ms 0")
            .full(300, Percent(80), "{checked}/e2e mixed --ours {checked} {3.5} {3.6} {3.7}"),
        suite("mixed-auth", "users, roles and tokens work in clusters of Quorate and etcd")
            .needs(&[Program("curl"), Program("setpriv")])
            .short(
                35,
                Percent(70),
                "{debug}/e2e mixed-auth --ours {debug} {3.4} {3.5.1} {3.7} --clusters 3.4+3.5.1,3.7",
            )
            .full(
                300,
                Percent(40),
                "{checked}/e2e mixed-auth --ours {checked} {3.4} {3.5.1} {3.5} {3.6} {3.7} --stopped 2,0",
            ),
        suite("mixed-random", "random log entries lead to the same database in members of Quorate and etcd")
            .needs(&[Program("setpriv")])
            .short(60, Percent(20), "{debug}/e2e mixed-random --ours {debug} {3.5} {3.6} {3.7} --rounds 5")
            .full(
                250,
                Percent(50),
                "{checked}/e2e mixed-random --ours {checked} {3.5} {3.6} {3.7} --rounds 40 --seed $(seeds 1)",
            ),
        suite(
            "mixed-failover",
            "beside etcd or earlier releases, no write is applied twice, and no more requests fail",
        )
        .needs(&[
            Root,
            Program("nft"),
            Installed("references"),
            Installed("etcd-3.4"),
            Installed("releases"),
            Installed("previous"),
        ])
        .full(
            1500,
            Percent(60),
            "{release}/bench failover --mixed --rounds 1 --server ours={release}/etcd \\
                 --events kill-leader,restart-leader,move-leader,remove-leader,pause-leader,deaf-leader \\
                 --server 3.4={cache}/etcd-3.4/etcd --server 3.5={cache}/references/3.5/etcd \\
                 --server 3.6={cache}/references/3.6/etcd --server 3.7={cache}/references/3.7/etcd \\
                 --server 0.1={cache}/quorate-e471d76/etcd --server 0.2={cache}/previous/etcd",
        ),
    ]
}

fn simulations() -> Vec<Suite> {
    vec![
        // From 500 seeds on, the run fails if a kind of event has never occurred.
        suite("sim", "simulated clusters keep all promises while messages, disks and members fail")
            .short(160, Background, "{debug}/sim --seeds 80")
            .full(1000, Background, "{checked}/sim --from $(seeds 1) --seeds 500"),
        // `cargo test` has the short form.
        suite("sim-progress", "with one faulty member or link, each request at another member succeeds in time").full(
            600,
            Background,
            "{checked}/sim --progress --from $(seeds 1) --seeds 5000",
        ),
        suite("sim-archive", "an archive restores to what a simulated cluster had, while its store fails too")
            .short(70, Background, "{debug}/sim --archive --from 10001 --seeds 30")
            .full(1200, Background, "{checked}/sim --archive --from $(seeds 10001) --seeds 500"),
        suite("sim-tamper", "what an archive calls restorable restores, although its store loses and hides objects")
            .short(50, Background, "{debug}/sim --tamper --from 20001 --seeds 15")
            .full(1500, Background, "{checked}/sim --tamper --from $(seeds 20001) --seeds 500"),
        suite("sim-damage", "simulated clusters with damaged files give no wrong value, and repair themselves")
            .short(80, Background, "{debug}/sim --damage --from 30001 --seeds 12")
            .full(1200, Background, "{checked}/sim --damage --from $(seeds 30001) --seeds 400"),
        suite("sim-differ", "simulated members whose data differs find that out, and keep the right data")
            .short(40, Background, "{debug}/sim --differ --from 40001 --seeds 12")
            .full(600, Background, "{checked}/sim --differ --from $(seeds 40001) --seeds 400"),
        suite("sim-operator", "simulated clusters keep their promises under a careless operator")
            .short(40, Background, "{debug}/sim --operator --seeds 30")
            .full(600, Background, "{checked}/sim --operator --from $(seeds 1) --seeds 2000"),
        suite("sim-soak", "a simulated cluster keeps its promises for a long time").full(
            300,
            Background,
            "{checked}/sim --soak --steps 300000 --seed $(seeds 1)",
        ),
    ]
}

fn faults() -> Vec<Suite> {
    vec![
        suite(
            "proxy-comparison",
            "what works at a member works through the gRPC proxy, with many more seeds than in `cargo test`",
        )
        .needs(&[Built(Build::Debug), CargoLock, Installed("references")])
        .full(
            1800,
            Alone,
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
                200,
                Percent(100),
                "QUORATE_OPERATIONS=100000 cargo test -p quorate -p mvcc usage_equals_a_full_count | tee $TMPDIR/out
                 grep -q 'result: ok. [1-9]' $TMPDIR/out",
            ),
        suite("sanitizer", "the allocator's cache passes AddressSanitizer").short(
            20,
            Background,
            "tests/sanitizer/run",
        ),
        suite("crash", "no acknowledged write is lost when a server is killed")
            .needs(&[Disk])
            .short(5, Percent(100), "{debug}/e2e crash --ours {debug} --cycles 10")
            .full(100, Percent(80), "{checked}/e2e crash --ours {checked} --cycles 60 --seed $(seeds 1)"),
        suite("failpoints", "no acknowledged write is lost when a member panics at any failpoint").short(
            75,
            Percent(20),
            "{debug}/e2e failpoints --ours {debug}",
        ),
        suite("cluster-faults", "real clusters keep all promises on bad networks and disks")
            .needs(&[Root, File("/dev/fuse"), Program("nft")])
            .short(
                115,
                Percent(70),
                "{debug}/e2e cluster-faults --ours {debug} --sizes 2,4 --hold-ms 2000 \\
                 --phases network3,disks3,full3,sizes,split",
            )
            .full(
                800,
                Percent(120),
                "phases=network5,network3,disks3,full3,stall3,sizes,split
                 {checked}/e2e cluster-faults --ours {checked} --phases $phases --rounds 2 --hold-ms 8000 \\
                 --seed $(seeds 1)",
            ),
        suite(
            "doctor",
            "`etcdctl doctor` and the console name each fault of a real cluster, and their advice mends it",
        )
        .needs(&[Root, Program("nft"), Program("cc"), Program("curl"), Program("openssl")])
        .short(180, Percent(100), "tests/doctor/run --ours {debug} {3.6}")
        .full(950, Percent(120), "tests/doctor/run --ours {checked} {3.6} --full"),
        suite("damage", "real members never serve damaged data, and repair themselves or say what to do")
            .short(170, Percent(120), "tests/damage/run --ours {debug} {3.7}")
            .full(900, Percent(120), "tests/damage/run --ours {checked} {3.7} --full"),
        suite("autopilot", "real members found, join and repair their cluster, also beside etcd, and place its leader")
            .needs(&[Program("cc"), Program("openssl")])
            .short(100, Percent(80), "tests/autopilot/run --ours {debug} {3.5} {3.7}")
            .full(250, Alone, "tests/autopilot/run --ours {checked} {3.5} {3.7} --full"),
        suite("operator", "real clusters keep their promises under a careless operator, also beside etcd")
            .needs(&[Root, Program("nft"), Program("setpriv")])
            .short(120, Percent(60), "{debug}/operator-real --ours {debug} {3.5} {3.7} --from 40 --seeds 6 --jobs 4")
            .full(
                3700,
                Percent(100),
                "{checked}/operator-real --ours {checked} {3.5} {3.7} {previous} --from $(seeds 1) --minutes 60",
            ),
        suite("operator-procedures", "what people do to the files works wherever it works with etcd")
            .needs(&[Root, Program("nft"), Program("setpriv")])
            .short(45, Percent(120), "{debug}/operator-real --procedures --ours {debug} {3.7} --seeds 16 --jobs 6")
            .full(
                1200,
                Percent(160),
                "{checked}/operator-real --procedures --ours {checked} {3.7} --from $(seeds 1) --seeds 500 --jobs 6",
            ),
        suite("operator-answers", "what `can-stop` and `doctor` call safe is safe, beside broken links and disks")
            .needs(&[Root, Program("nft"), Program("setpriv"), Program("cc")])
            .short(50, Percent(40), "{debug}/operator-real --answers --ours {debug} {3.7} --from 9 --seeds 3")
            .full(
                3700,
                Percent(80),
                "{checked}/operator-real --answers --ours {checked} {3.7} --from $(seeds 1) --minutes 60 --jobs 6",
            ),
        suite(
            "operator-upgrade",
            "an upgrade and the way back keep writes and settings; `doctor` judges the last release",
        )
        .needs(&[Root, Program("nft"), Program("setpriv")])
        .full(
            400,
            Percent(40),
            "operator() { {checked}/operator-real --ours {checked} {3.7} {previous} \"$@\"; }
                 operator --upgrade
                 actions='cluster-size 3; dns 1,2,3; bootstrap previous 1,2,3'
                 for machine in 1 2 3; do actions+=\"; settle; impair large $machine; wait 25000; partition none\"; done
                 operator --replay \"$actions\"",
        ),
        suite("archive", "archives in MinIO and Azurite restore after faults; a lost majority is recovered")
            .needs(&[Installed("stores"), Program("curl"), Program("openssl")])
            .short(150, Percent(60), "tests/archive/run --ours {debug} {3.7}")
            .full(1100, Percent(60), "tests/archive/run --ours {checked} {3.7} --full --seed $(seeds 1)"),
    ]
}

fn bad_input() -> Vec<Suite> {
    vec![
        suite("hostile", "bad input from clients, damaged files and a full disk do no harm")
            .needs(&[Root])
            .short(10, Percent(60), "{debug}/e2e hostile --ours {debug} --rounds 40")
            .full(150, Percent(60), "{checked}/e2e hostile --ours {checked} --rounds 400"),
        suite("v2-hostile", "bad requests of the v2 API do no harm")
            .short(40, Percent(60), "{debug}/e2e v2-hostile --ours {debug} {3.4} --rounds 500")
            .full(200, Percent(40), "{checked}/e2e v2-hostile --ours {checked} {3.4} --rounds 10000"),
        suite("hostile-peer", "bad input from peers does no harm, and gets etcd's responses")
            .short(25, Percent(30), "{debug}/e2e hostile-peer --ours {debug} {3.7} --rounds 20")
            .full(250, Percent(40), "{checked}/e2e hostile-peer --ours {checked} {3.5} {3.6} {3.7} --rounds 200"),
        suite("attacks", "clients without permission can't read or change data").short(
            85,
            Percent(40),
            "{debug}/e2e attacks --ours {debug} {3.5.1}",
        ),
        suite("fuzz", "no decoder panics on inputs that are guided by coverage; `cargo test` gives them random ones")
            .needs(&[Installed("fuzz")])
            .full(1200, Background, "tests/fuzz/run 60"),
    ]
}

/// What others have written for etcd, and what our documentation says.
fn users() -> Vec<Suite> {
    vec![
        suite("clients", "libraries for Go, Python, Node, Java and Rust work, also through the proxies and over TLS")
            .needs(&[Installed("clients"), Installed("python"), Program("curl"), Program("openssl")])
            .short(145, Percent(50), "tests/clients/run --ours {debug}"),
        suite("recipes", "the recipes do what their page says")
            .needs(&[Installed("clients"), Installed("python")])
            .short(25, Percent(60), "{cache}/venv/bin/python recipes/run --ours {debug}"),
        suite("http2", "the server conforms to HTTP/2, by the strict mode of h2spec")
            .needs(&[Installed("h2spec"), Program("curl")])
            .short(5, Percent(60), "tests/http2/run --ours {debug}"),
        suite("pages", "the commands of the documentation work as a reader copies them")
            .needs(&[Program("curl"), Program("openssl"), Program("cfssl"), Program("git")])
            .short(
                75,
                Percent(20),
                "tests/pages/run --ours {debug} README.md \\
                 docs/{cluster,operating,tls,backup,backup-recipes,recovery,console,configuration}.md",
            ),
        suite(
            "services",
            "instances are registered and checked; dig, glibc, HAProxy, Prometheus, CoreDNS and gRPC find them",
        )
        .needs(&[
            Root,
            Installed("services"),
            Installed("monitoring"),
            Program("dig"),
            Program("dnsmasq"),
            Program("openssl"),
        ])
        .short(
            45,
            Percent(60),
            "tests/services/run --ours {debug}
                 PATH={cache}/haproxy/bin:$PATH tests/pages/run --ours {debug} docs/services.md",
        ),
        suite(
            "services-full",
            "failed instances are dropped in time; SkyDNS keys get the answers of a current CoreDNS",
        )
        .needs(&[Root, Installed("services"), Installed("services-full"), Installed("monitoring")])
        .full(100, Alone, "tests/services/run --ours {checked} --full"),
        suite("tutorials", "public tutorials for etcd work, command by command")
            .needs(&[Root, Program("curl"), Program("wget"), Program("dig"), Program("dnsmasq"), Program("cfssl")])
            .short(50, Percent(100), "tests/tutorials/run --ours {debug}"),
        suite("monitoring", "the metrics are etcd's, and Prometheus evaluates all alerts and dashboards")
            .needs(&[Installed("monitoring"), Program("curl")])
            .short(55, Percent(40), "tests/monitoring/run --ours {debug} {3.4} {3.5} {3.6} {3.7}"),
        suite("console", "the console works in a browser and passes axe; its modules have the right types")
            .needs(&[Installed("console"), Program("chromium")])
            .short(265, Percent(60), "tests/console/run --ours {debug}"),
    ]
}

fn kubernetes() -> Vec<Suite> {
    vec![
        suite("kubernetes", "a control plane is switched from etcd to Quorate and back, as docs/kubernetes.md says")
            .needs(&[Root, Installed("kubernetes")])
            .short(210, Percent(90), "tests/kubernetes/run --ours {debug} {3.5}")
            .full(500, Percent(100), "tests/kubernetes/run --ours {checked} {3.5} {3.6} {3.7} --full"),
        suite(
            "kubernetes-1.37",
            "the API server of Kubernetes 1.37 survives a switch, a repair and a restore; envtest works",
        )
        .needs(&[Root, Installed("kubernetes"), Installed("kubernetes-apiserver"), Program("go")])
        .full(
            200,
            Percent(100),
            "tests/kubernetes/run --ours {checked} {3.7} three-1.37
                 tests/kubernetes/upstream/run --ours {checked} {3.7} envtest
                 go vet -C tests/kubernetes/upstream ./envtest",
        ),
        suite("kubernetes-cost", "figures: the store under a real control plane, compared with etcd")
            .needs(&[Root, Installed("kubernetes"), Installed("kubernetes-apiserver"), Installed("kwok")])
            .full(500, Alone, "tests/kubernetes/measure --ours {release} {3.7}"),
        suite("kubernetes-storage", "the storage tests of Kubernetes' API server pass wherever they pass on etcd")
            .needs(&[Root, Installed("kubernetes-storage")])
            .short(90, Percent(40), "tests/kubernetes/upstream/run --ours {debug} {3.7} storage/etcd3")
            .full(
                900,
                Percent(70),
                "tests/kubernetes/upstream/run --ours {checked} {3.6} {3.7} --full 'pkg/storage/*'",
            ),
        suite("kubernetes-integration", "Kubernetes' integration tests pass wherever they pass on etcd")
            .needs(&[Root, Installed("kubernetes-integration")])
            .full(3600, Alone, "tests/kubernetes/upstream/run --ours {checked} {3.7} --full 'integration/*'"),
        suite("chart-render", "the Helm chart refuses wrong values; its commands and the Compose file's form clusters")
            .needs(&[
                Root,
                Installed("helm"),
                Installed("kubernetes"),
                Program("curl"),
                Program("nft"),
                Program("openssl"),
            ])
            .short(70, Percent(60), "tests/chart/render --ours {debug}"),
        suite("chart", "on a real node, the Helm chart scales, upgrades, repairs and restores without losing a write")
            .needs(&[Root, Installed("helm"), Installed("kubernetes"), Installed("containerd"), Installed("stores")])
            .full(500, Percent(70), "tests/chart/run --ours {debug} {3.6}"),
    ]
}

fn packages() -> Vec<Suite> {
    vec![
        suite("packages", "the archive, the image and the packages install and run, also over etcd and earlier ones")
            .needs(&[
                Root,
                Disk,
                Installed("packages"),
                Installed("release-tools"),
                Installed("etcd-3.4"),
                Program("rpmbuild"),
                Program("buildah"),
                Program("dpkg-scanpackages"),
            ])
            .short(130, Percent(60), "XTASK={xtask} QUORATE_GZIP_LEVEL=1 tests/packages/run --ours {debug-static}")
            .full(95, Percent(80), "XTASK={xtask} tests/packages/run --ours {static} --full"),
        suite("production", "docs/production.md leads to a secure cluster, whose CAs are replaced under load")
            .needs(&[
                Root,
                Installed("packages"),
                Installed("stores"),
                Installed("monitoring"),
                Installed("clients"),
                Installed("python"),
                Installed("kubernetes"),
                Program("curl"),
                Program("openssl"),
            ])
            .short(80, Percent(50), "XTASK={xtask} tests/production/run --ours {debug-static}")
            .full(150, Percent(60), "XTASK={xtask} tests/production/run --ours {static} --full"),
        suite("publish", "a release is published only with the right tag and checksums, for both architectures")
            .needs(&[Root, Disk, Program("buildah")])
            .short(5, Percent(60), "tests/packages/publish"),
        suite("arm64", "packages and an image are made for arm64, whose server replaces members of etcd and back")
            .needs(&[
                Root,
                Disk,
                Installed("release-tools"),
                Program("rpmbuild"),
                Program("buildah"),
                Program("setpriv"),
            ])
            .full(
                400,
                Percent(120),
                "XTASK={xtask} tests/arm64/run --ours {arm64} {3.7} {debug}/e2e
                 QUORATE_ARCH=arm64 packaging/sbom | grep -o 'pkg:deb/debian/libc6[^\"]*'",
            ),
        suite("arm64-core", "the tests of the crates in crates/core pass on arm64").needs(&[Registry]).full(
            700,
            Background,
            "QUORATE_ARCH=arm64 . packaging/architecture
             cargo test --profile checked --locked --no-fail-fast --target-dir {arm64} \\
               --target aarch64-unknown-linux-gnu $(ls crates/core | sed 's/^/-p /')",
        ),
    ]
}

/// Verdicts about memory and speed.
fn resources() -> Vec<Suite> {
    vec![
        suite("micro", "no microbenchmark takes 10 % more instructions than tests/bench/accepted.txt says")
            .needs(&[Program("valgrind")])
            .full(30, Background, "{release}/micro check"),
        suite("transfer", "a large database reaches a new member with bounded memory at both ends")
            .needs(&[Disk])
            .short(20, Percent(50), "{debug}/e2e transfer --ours {debug} --mib 256")
            .full(200, Percent(100), "{debug}/e2e transfer --ours {release} --mib 2048"),
        suite("million-keys", "a million keys are imported, exported and searched quickly and in bounded memory")
            .needs(&[Disk])
            .full(240, Alone, "tests/million-keys/run --ours {release}"),
        suite("archive-cost", "a large database is archived and restored in bounded memory")
            .needs(&[Disk])
            .short(35, Percent(40), "tests/archive/cost --ours {debug} --rounds 0 --mib 512")
            .full(150, Alone, "tests/archive/cost --ours {release} --rounds 3 --seconds 3 --mib 4096"),
        suite(
            "overload",
            "clients that list everything don't exhaust a member's memory; in full, nor delay small calls",
        )
        .needs(&[Root, Disk, Installed("references")])
        .short(
            40,
            Percent(80),
            "{debug}/bench overload --server ours={debug}/etcd --server 3.7={cache}/references/3.7/etcd \\
                 --memory-mib 256 --database-mib 320 --seconds 4 --judge-latency false",
        )
        .full(
            240,
            Alone,
            "{release}/bench overload --server ours={release}/etcd --server 3.7={cache}/references/3.7/etcd \\
                 --memory-mib 1024 --database-mib 2048 --seconds 60",
        ),
        suite("misbehaving-clients", "clients that don't read, don't finish or leak harm nobody else, by any call")
            .needs(&[Root])
            .full(1150, Percent(170), "tests/misbehaving-clients/run --ours {release} --full"),
        suite("wakeups", "a write takes no more sleeps and system calls with 32 client threads than with 2")
            .needs(&[Root, Program("strace")])
            .short(30, Percent(120), "tests/wakeups/run --ours {debug}"),
        suite("contention", "32 client threads change each shared word at most once in two requests")
            .needs(&[Root, Program("objdump")])
            .full(90, Percent(100), "tests/contention/run --ours {release}"),
        suite("fairness", "a user gets its share beside one that writes without pause").needs(&[Disk]).full(
            70,
            Alone,
            "{release}/bench fairness --server ours={release}/etcd --seconds 5 --rounds 3",
        ),
        suite("services-cost", "10,000 health checks are cheap; a DNS answer costs a fifth of CoreDNS's and Consul's")
            .needs(&[Installed("services"), Installed("services-full"), Installed("references"), Program("dig")])
            .full(240, Alone, "tests/services/cost --ours {release}"),
        suite("console-hour", "pages of the console that stay open for an hour don't grow")
            .needs(&[Installed("console"), Program("chromium")])
            .full(4800, Percent(20), "tests/console/run --ours {release} --only cost --full --keys 20000"),
        suite("console-cost", "the console is small and quick with a million keys")
            .needs(&[Installed("console"), Program("chromium")])
            .full(
                150,
                Alone,
                "tests/console/run --ours {release} --only cost --keys 1000000 --rounds 9 --first-view-ms 300",
            ),
    ]
}

/// These fail only if a server or a request does. docs/performance.md has the commands for precise figures.
fn figures() -> Vec<Suite> {
    vec![
        suite("failover", "figures: no request fails at the other members when one member or link does")
            .needs(&[Root, Disk, Program("nft"), Program("strace"), Installed("references")])
            .full(
                400,
                Alone,
                "{release}/bench failover --rounds 1 --server ours={release}/etcd \\
                 --server 3.7={cache}/references/3.7/etcd",
            ),
        suite("bench", "figures: throughput, latency and memory, compared with etcd")
            .needs(&[Root, Disk, Program("nft"), Program("mkfs.ext4"), Installed("references"), Installed("benchmark")])
            .full(
                1800,
                Alone,
                "export PATH=$PATH:{cache}/bin
                 servers=(--server ours={static}/etcd --server 3.7={cache}/references/3.7/etcd)
                 bench() { {release}/bench \"$@\" \"${servers[@]}\"; }
                 bench compare --server echo=echo --rows all --rounds 1 --seconds 1
                 bench kubernetes --nodes 500 --pods 15000 --seconds 5
                 bench database --keys 200000 --maintenance
                 bench auth --rounds 1 --seconds 1
                 bench sweep --names clients,members --rounds 1 --seconds 1 --directory {cache}/sweeps",
            ),
    ]
}

#[cfg(test)]
mod tests {
    use super::super::suite::{Need, select, with_builds};
    use super::suites;
    use std::collections::BTreeSet;

    #[test]
    fn each_suite_has_its_own_name_and_a_command() {
        let table = suites();
        let names: Vec<&str> = table.iter().map(|suite| suite.name).collect();
        assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), names.len());
        assert_eq!(select(&table, &names, true).len(), names.len());
    }

    #[test]
    fn no_short_form_needs_an_optimised_build() {
        let table = suites();
        let all = with_builds(&table, select(&table, &[], false), false);
        let builds = all.iter().filter(|(suite, _)| suite.is_build()).map(|(suite, _)| suite.name);
        assert_eq!(builds.collect::<BTreeSet<_>>(), BTreeSet::from(["build-debug", "build-debug-static"]));
    }

    #[test]
    fn the_installer_has_each_part_that_a_suite_needs() {
        let installer = std::fs::read_to_string(crate::root().join("tests/install")).unwrap();
        let table = suites();
        for (suite, form) in [false, true].into_iter().flat_map(|full| select(&table, &[], full)) {
            for need in suite.needs_of(form) {
                if let Need::Installed(part) = need {
                    assert!(installer.contains(&format!("\npart_{part}() ")), "{} needs {part}", suite.name);
                }
            }
        }
    }
}
