//! Suites that use Quorate with real software, as the manual says.

use crate::test::suite::Load::{Alone, Background, Percent};
use crate::test::suite::Need::{Disk, Installed, Program, Registry, Root};
use crate::test::suite::{Suite, suite};

/// What others have written for etcd, and what our documentation says.
pub fn users() -> Vec<Suite> {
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

pub fn kubernetes() -> Vec<Suite> {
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

pub fn packages() -> Vec<Suite> {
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
                Installed("references"),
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
