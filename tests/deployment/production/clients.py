"""Other people's programs use the files that `etcdutl` has issued."""

from harness import CACHE, retry
from machines import CHECKOUT, OPERATOR, Machines


def libraries(machines: Machines) -> None:
    machines.sh(f"""etcdutl cluster add-user prod library
        etcdctl user add library --no-password
        etcdctl user grant-role library root
        cp -r prod/users/library library
        mv library/client-key.pem library/client.key
        export QUORATE_TLS=$PWD/library QUORATE_ENDPOINT=10.0.0.1:2379
        {CACHE}/bin/go-clients -test.v -test.run '^TestPutGetDelete$' | grep -e '--- PASS'
        {CACHE}/venv/bin/pytest -q -p no:cacheprovider {CHECKOUT}/tests/compatibility/clients/python/test_suite.py::test_put_get_delete
        mkdir java
        cp -r {CHECKOUT}/tests/compatibility/clients/java/{{pom.xml,src}} java
        mvn -q -B --offline -f java/pom.xml -Dmaven.repo.local={CACHE}/maven test '-Dtest=SuiteTest#putGetDelete'""")


def api_server(machines: Machines) -> None:
    machines.sh("""etcdutl cluster add-user prod kubernetes
        etcdctl user add kubernetes --no-password
        etcdctl user grant-role kubernetes root
        openssl genrsa -out accounts.pem 2048""")
    files = "prod/users/kubernetes"
    flags = f"""--etcd-servers=https://10.0.0.1:2379,https://10.0.0.2:2379,https://10.0.0.3:2379 --etcd-cafile={files}/ca.pem
        --etcd-certfile={files}/client.pem --etcd-keyfile={files}/client-key.pem --cert-dir=apiserver --advertise-address={OPERATOR}
        --service-account-key-file=accounts.pem --service-account-signing-key-file=accounts.pem --service-account-issuer=https://issuer.test
        --service-cluster-ip-range=10.96.0.0/24 --authorization-mode=RBAC"""
    server = machines.start("apiserver", CACHE / "kubernetes/bin/kube-apiserver", *flags.split())
    retry("the API server is ready", lambda: machines.sh("curl -sSfk https://127.0.0.1:6443/readyz"))
    retry("it has stored a namespace", lambda: machines.sh("etcdctl get --keys-only /registry/namespaces/default"))
    server.kill()


def prometheus(machines: Machines) -> None:
    programs = CACHE / "prometheus/usr/bin"
    flags = ["--config.file=monitoring/prometheus.yml", "--storage.tsdb.path=series", "--web.listen-address=127.0.0.1:9090"]
    server = machines.start("prometheus", programs / "prometheus", *flags)
    query = f"{programs}/promtool query instant http://127.0.0.1:9090 'sum(etcd_server_has_leader)'"
    retry("three members are scraped", lambda: "=> 3 " in machines.sh(query))
    server.kill()
