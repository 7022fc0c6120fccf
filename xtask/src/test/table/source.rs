//! Builds, the tests of the crates, and checks of the source.

use crate::test::suite::Load::{Background, Shared};
use crate::test::suite::Need::{Built, CargoLock, Installed, Program, Registry};
use crate::test::suite::{Build, Suite, suite};

pub fn builds() -> Vec<Suite> {
    vec![
        // There are no examples. Asking for them makes Cargo resolve the features of `cargo test`, and reuse its build.
        suite("build-debug", "the tests of all crates compile").needs(&[Registry, CargoLock]).short(
            Background,
            "cargo test --workspace --no-run --locked
             cargo build --locked --bins --examples -p bench",
        ),
        suite("build-checked", "the programs of the suites compile").needs(&[Registry]).short(
            Background,
            "cargo build --profile checked --locked -p quorate -p e2e -p sim -p operator-real
             mkdir -p {checked}
             ln -f ${CARGO_TARGET_DIR:-target}/checked/{etcd,etcdctl,etcdutl,e2e,sim,operator-real} {checked}",
        ),
        suite("build-checked-static", "the programs link statically")
            .needs(&[Registry, Built(Build::Checked), Program("readelf")])
            .short(Background, "packaging/binaries checked {checked-static}"),
        // No short form may need this build: it would add a third to their time.
        suite("build-release", "the optimised programs compile").needs(&[Registry]).full(
            Background,
            "cargo build --release -p quorate -p bench --locked
             mkdir -p {release}
             ln -f ${CARGO_TARGET_DIR:-target}/release/{etcd,etcdctl,etcdutl,bench,micro} {release}",
        ),
        suite("build-static", "the optimised programs link statically")
            .needs(&[Registry, Built(Build::Release), Program("readelf")])
            .full(Background, "packaging/binaries release {static}"),
        // In a target folder of its own, so that it doesn't hold Cargo's lock on the debug build.
        suite("build-arm64", "the programs compile and link for arm64")
            .needs(&[Registry, Installed("arm64")])
            .full(Background, "QUORATE_ARCH=arm64 CARGO_TARGET_DIR={arm64} packaging/binaries dev {arm64}"),
        suite("dist", "the programs of a release build, and fit the profile that optimises them")
            .needs(&[Registry, Installed("llvm"), Program("readelf")])
            .full(Background, "packaging/binaries dist")
            .only_by_name(),
    ]
}

pub fn source() -> Vec<Suite> {
    vec![
        suite("cargo-test", "`cargo test --workspace` passes, with its comparisons with etcd")
            .needs(&[Registry, CargoLock, Built(Build::Debug), Installed("references"), Installed("etcd-3.4")])
            .shows_log()
            .short(Shared, "tests/cargo-test"),
        suite("fmt", "the Rust code is formatted").short(
            Background,
            "for folder in . recipes/rust tests/compatibility/clients/rust crates/core/*/fuzz; do
               (cd $folder && cargo fmt --check $([ $folder != . ] || echo --all))
             done",
        ),
        suite("clippy", "the Rust code has no warnings").needs(&[Registry]).short(Background, "tests/clippy"),
        suite("user-features", "the programs and the crate `client` compile with the features that users build")
            .needs(&[Registry])
            .short(Background, "tests/user-features"),
        suite("codegen", "generated code is fresh")
            .needs(&[Registry, CargoLock])
            .short(Background, "{xtask} codegen --check"),
        suite("cargo-features", "the tests of one crate reuse the build of all")
            .needs(&[Registry])
            .short(Background, "{xtask} features"),
        suite("layers", "crates use only what their layer permits, and ARCHITECTURE.md lists them")
            .needs(&[Registry])
            .short(Background, "{xtask} layers"),
        suite("dependencies", "deny.toml permits the licences, sources and duplicates of all dependencies")
            .needs(&[Registry, Installed("release-tools")])
            .short(
                Background,
                "{cache}/release-tools/bin/cargo-deny --locked check --deny warnings licenses sources bans",
            ),
        suite("advisories", "no dependency has a known vulnerability, if the database of advisories can be downloaded")
            .needs(&[Registry, Installed("release-tools")])
            .short(Background, "packaging/advisories"),
        suite("workflows", "the GitHub workflows pass actionlint, and their commands are scripts of this repository")
            .needs(&[Installed("release-tools"), Program("shellcheck")])
            .short(
                Background,
                "{cache}/release-tools/bin/actionlint .github/workflows/*.yml
                 if grep 'uses: [^.]' .github/workflows/*.yml | grep -vE '@[0-9a-f]{40} '; then
                   echo 'these actions are not pinned by commit' && exit 1
                 fi
                 sed -n 's/^[ -]*run: *//p' .github/workflows/*.yml | while read -r script _; do
                   [ -x \"$script\" ] || { echo \"$script is not a script of this repository\" && exit 1; }
                 done",
            ),
        suite("links", "the links of the documentation lead somewhere").short(Background, "{xtask} links"),
        suite("site", "the manual's site has all pages and no dead link, and loads nothing from other hosts")
            .needs(&[Installed("mdbook")])
            .short(Background, "tests/deployment/site/run"),
        suite("python", "typed Python code has no errors")
            .needs(&[Installed("python")])
            .short(Background, "tests/python-lint"),
        suite("console-types", "the console's modules have the right types")
            .needs(&[Installed("console")])
            .short(Background, "{cache}/console/node_modules/.bin/tsc -p tests/deployment/console"),
        suite("go-vet", "the Go code that starts servers has no warnings").needs(&[Registry, Program("go")]).short(
            Background,
            "cd tests/compatibility/kubernetes/upstream
                 diff <(gofmt -l server envtest ../../clients/go/{failover,limits}) /dev/null
                 go vet -C ../../clients/go ./failover ./limits
                 go vet go.etcd.io/etcd/server/v3/embed",
        ),
        suite("shellcheck", "the scripts that run the tests and make a release have no warnings")
            .needs(&[Program("shellcheck")])
            .short(
                Background,
                "shellcheck .ci/run .github/toolchains xtask/src/test/*.sh crates/tools/etcdutl/src/setup/{install.sh,machines/agent.sh} \\
                 tests/{cargo-test,clippy,environment,install,python-lint,user-features} tests/support/{harness.sh,faults/firewall} \\
                 tests/deployment/{arm64/run,console/install,packages/{publish,replace-units}} \\
                 tests/faults/{fuzz/run,sanitizer/run,robustness/build} tests/compatibility/kubernetes/upstream/build \\
                 packaging/{advisories,architecture,build,publish,release,sbom,version}",
            ),
    ]
}
