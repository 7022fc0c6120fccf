//! Suites that use Quorate with real software, as the manual says.

use crate::test::suite::Load::{Alone, Background, Shared};
use crate::test::suite::Need::{Disk, Installed, Program, Registry, Root};
use crate::test::suite::{Suite, suite};

/// What others have written for etcd, and what our documentation says.
pub fn users() -> Vec<Suite> {
    vec![
        suite("clients", "libraries for Go, Python, Node, Java and Rust work, also through the proxies and over TLS")
            .outer(&[
                "tests/compatibility/clients",
                "tests/support/references/etcdctl-3.5.0",
                "proto",
                "crates/net/proxy",
                "crates/net/httpserver",
                "crates/server/grpc",
            ])
            .needs(&[Installed("clients"), Installed("python"), Program("curl"), Program("openssl")])
            .short(Shared, "tests/compatibility/clients/run --ours {checked}"),
        suite("recipes", "the recipes and the first programs do what their pages say")
            .outer(&[
                "recipes",
                "docs/first-program.md",
                "tests/deployment/pages/replay",
                "crates/net/client",
                "crates/server/grpc/src/concurrency",
            ])
            .needs(&[Installed("clients"), Installed("python")])
            .short(
                Shared,
                "{cache}/venv/bin/python recipes/run --ours {checked}
                 PATH={cache}/venv/bin:$PATH tests/deployment/pages/replay --ours {checked} docs/first-program.md",
            ),
        suite("http2", "the server conforms to HTTP/2, by the strict mode of h2spec")
            .outer(&["tests/compatibility/http2", "crates/core/http2", "crates/net/httpserver"])
            .needs(&[Installed("h2spec"), Program("curl")])
            .short(Shared, "tests/compatibility/http2/run --ours {checked}"),
        suite("pages", "the commands of the documentation work as a reader copies them")
            .outer(&["tests/deployment/pages", "README.md", "docs", "crates/tools"])
            .needs(&[Program("curl"), Program("openssl"), Program("cfssl"), Program("git")])
            .short(
                Shared,
                "tests/deployment/pages/replay --ours {checked} docs/getting-started.md
                 tests/deployment/pages/run --ours {checked} README.md \\
                 docs/{cluster,configure,operating,tls,backup,backup-recipes,recovery,restore,console,import-export}.md",
            ),
        suite(
            "services",
            "instances are registered and checked; dig, glibc, HAProxy, Prometheus, CoreDNS and gRPC find them",
        )
        .outer(&[
            "tests/deployment/services",
            "tests/compatibility/clients/go/backend",
            "docs/services.md",
            "crates/core/registry",
            "crates/server/registry-driver",
            "crates/server/grpc/src/registry",
            "crates/server/web/src/http_sd.rs",
            "crates/tools/etcdctl/src/service",
        ])
        .needs(&[
            Root,
            Installed("services"),
            Installed("monitoring"),
            Program("dig"),
            Program("dnsmasq"),
            Program("openssl"),
        ])
        .short(
            Shared,
            "tests/deployment/services/run --ours {checked}
                 PATH={cache}/haproxy/bin:$PATH tests/deployment/pages/run --ours {checked} docs/services.md",
        ),
        suite(
            "services-full",
            "failed instances are dropped in time; SkyDNS keys get the answers of a current CoreDNS",
        )
        .needs(&[Root, Installed("services"), Installed("services-full"), Installed("monitoring")])
        .full(Alone, "tests/deployment/services/run --ours {checked} --full"),
        suite("tutorials", "public tutorials for etcd work, command by command")
            .outer(&[
                "tests/compatibility/tutorials",
                "packaging/systemd",
                "crates/net/resolver",
                "crates/server/discovery",
                "crates/tools/etcdctl-v2",
            ])
            .needs(&[Root, Program("curl"), Program("wget"), Program("dig"), Program("dnsmasq"), Program("cfssl")])
            .short(Shared, "tests/compatibility/tutorials/run --ours {checked}"),
        suite("monitoring", "the metrics are etcd's, and Prometheus evaluates all alerts and dashboards")
            .outer(&[
                "tests/deployment/monitoring",
                "tests/compatibility/tls/lib.py",
                "contrib/monitoring",
                "crates/base/profile",
                "crates/server/telemetry",
                "crates/server/web/src/debug",
                "crates/server/serve/src/clients/status.rs",
            ])
            .needs(&[Installed("monitoring"), Program("curl")])
            .short(Shared, "tests/deployment/monitoring/run --ours {checked} {3.4} {3.5} {3.6} {3.7}"),
        suite("console", "the console works in a browser and passes axe")
            .outer(&["tests/deployment/console", "crates/server/console"])
            .needs(&[Installed("console"), Installed("browser")])
            .short(Shared, "tests/deployment/console/run --ours {checked}"),
    ]
}

pub fn kubernetes() -> Vec<Suite> {
    vec![
        suite("kubernetes", "a control plane is switched from etcd to Quorate and back, as docs/kubernetes.md says")
            .outer(&[
                "tests/compatibility/kubernetes",
                "tests/compatibility/tutorials",
                "docs/kubernetes.md",
                "crates/server/web/src/checks.rs",
                "crates/server/web/src/health.rs",
            ])
            .needs(&[Root, Installed("kubernetes")])
            .short(Shared, "tests/compatibility/kubernetes/run --ours {checked} {3.5}")
            .full(Shared, "tests/compatibility/kubernetes/run --ours {checked} {3.5} {3.6} {3.7} --full"),
        suite(
            "kubernetes-1.37",
            "the API server of Kubernetes 1.37 survives a switch, a repair and a restore; envtest works",
        )
        .needs(&[Root, Installed("kubernetes"), Installed("kubernetes-apiserver"), Program("go")])
        .full(
            Shared,
            "tests/compatibility/kubernetes/run --ours {checked} {3.7} three-1.37
                 tests/compatibility/kubernetes/upstream/run --ours {checked} {3.7} envtest
                 go vet -C tests/compatibility/kubernetes/upstream ./envtest",
        ),
        suite("kubernetes-cost", "figures: the store under a real control plane, compared with etcd")
            .only_by_name()
            .needs(&[Root, Installed("kubernetes"), Installed("kubernetes-apiserver"), Installed("kwok")])
            .full(Alone, "tests/compatibility/kubernetes/measure --ours {release} {3.7}"),
        suite("kubernetes-storage", "the storage tests of Kubernetes' API server pass wherever they pass on etcd")
            .outer(&[
                "tests/compatibility/kubernetes/upstream",
                "crates/core/mvcc/src/watch",
                "crates/server/watchers",
                "crates/server/grpc/src/kv",
                "crates/server/grpc/src/watch.rs",
            ])
            .needs(&[Root, Installed("kubernetes-storage")])
            .short(Shared, "tests/compatibility/kubernetes/upstream/run --ours {checked} {3.7} storage/etcd3")
            .full(Shared, "tests/compatibility/kubernetes/upstream/run --ours {checked} {3.6} {3.7} 'pkg/storage/*'"),
        suite("kubernetes-integration", "Kubernetes' integration tests pass wherever they pass on etcd")
            .needs(&[Root, Installed("kubernetes-integration")])
            .full(Alone, "tests/compatibility/kubernetes/upstream/run --ours {checked} {3.7} 'integration/*'"),
        suite("chart-render", "the Helm chart refuses wrong values; its commands and the Compose file's form clusters")
            .outer(&[
                "tests/deployment/chart",
                "tests/support/faults/firewall",
                "docs/helm.md",
                "contrib/monitoring",
                "packaging/chart",
                "packaging/compose.yaml",
                "crates/server/serve/src/join",
            ])
            .needs(&[
                Root,
                Installed("helm"),
                Installed("kubernetes"),
                Program("curl"),
                Program("nft"),
                Program("openssl"),
            ])
            .short(Shared, "tests/deployment/chart/render --ours {checked}"),
        suite("chart", "on a real node, the Helm chart scales, upgrades, repairs and restores without losing a write")
            .needs(&[Root, Installed("helm"), Installed("kubernetes"), Installed("containerd"), Installed("stores")])
            .full(Shared, "tests/deployment/chart/run --ours {checked} {3.6}"),
    ]
}

pub fn packages() -> Vec<Suite> {
    vec![
        suite("packages", "the archive, the image and the packages install and run, also over etcd and earlier ones")
            .outer(&[
                "tests/deployment/packages",
                "packaging",
                "src/bin",
                "crates/server/commands/src/packages",
                "xtask/src/links.rs",
                "xtask/src/notices.rs",
            ])
            .needs(&[
                Root,
                Disk,
                Installed("packages"),
                Installed("release-tools"),
                Installed("etcd-3.4"),
                Installed("package-tools"),
            ])
            .short(Shared, "XTASK={xtask} QUORATE_GZIP_LEVEL=1 tests/deployment/packages/run --ours {checked-static}")
            .full(Shared, "XTASK={xtask} tests/deployment/packages/run --ours {static} --full"),
        suite("production", "docs/production.md leads through a year of deliveries, restores and new CAs")
            .outer(&[
                "tests/deployment/production",
                "tests/deployment/packages/boot",
                "tests/compatibility/clients",
                "packaging/build",
                "docs/production.md",
                "docs/restore.md",
                "packaging/debian",
                "packaging/systemd",
                "crates/tools/etcdutl/src/setup",
                "crates/tools/etcdctl/src/context_file.rs",
            ])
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
            .short(Shared, "XTASK={xtask} tests/deployment/production/run --ours {checked-static}")
            .full(Shared, "XTASK={xtask} tests/deployment/production/run --ours {static} --full"),
        suite("publish", "a release is published only with the right tag and checksums, for both architectures")
            .outer(&["tests/deployment/packages/publish", "packaging/publish", "packaging/version"])
            .needs(&[Root, Disk, Installed("package-tools")])
            .short(Shared, "tests/deployment/packages/publish"),
        suite("arm64", "packages and an image are made for arm64, whose server replaces members of etcd and back")
            .needs(&[Root, Disk, Installed("release-tools"), Installed("package-tools"), Program("setpriv")])
            .full(
                Shared,
                "XTASK={xtask} tests/deployment/arm64/run --ours {arm64} {3.7} {checked}/e2e
                 QUORATE_ARCH=arm64 packaging/sbom | grep -o 'pkg:deb/debian/libc6[^\"]*'",
            ),
        suite("arm64-core", "the tests of the crates in crates/core pass on arm64").needs(&[Registry]).full(
            Background,
            "QUORATE_ARCH=arm64 . packaging/architecture
             cargo test --profile checked --locked --no-fail-fast --target-dir {arm64} \\
               --target aarch64-unknown-linux-gnu $(ls crates/core | sed 's/^/-p /')",
        ),
    ]
}
