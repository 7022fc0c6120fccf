"""Real object stores on the loopback address, each with one bucket and a fault proxy."""

import base64
import email.utils
import hmac
import http.client
from dataclasses import dataclass
from pathlib import Path

from harness import Word, retry
from processes import Sandbox
from proxy import Proxy

BUCKET = "backups"
ACCOUNT = "quorate"
SECRET = base64.b64encode(b"a dummy secret for tests").decode()


@dataclass
class Store:
    url: str
    proxy: Proxy
    # The variable with the secret, and the store's code for a missing bucket.
    secret_variable: str
    no_bucket: str


def start_minio(sandbox: Sandbox, tools: Path, port: int, scheme: str) -> None:
    words: list[Word] = [tools / "minio/bin/minio", "server", "--quiet", "--certs-dir", "certs", "--address", f"127.0.0.1:{port}", "minio"]
    sandbox.spawn(*words, MINIO_ROOT_USER=ACCOUNT, MINIO_ROOT_PASSWORD=SECRET, MINIO_BROWSER="off", MINIO_UPDATE="off")
    create = ["curl", "-sSf", "-X", "PUT", "--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{ACCOUNT}:{SECRET}"]
    create += ["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--cacert", "ca.pem", f"{scheme}://127.0.0.1:{port}/{BUCKET}"]
    retry("MinIO", lambda: sandbox.run(*create) == "")
    sandbox.variables |= {"AWS_ACCESS_KEY_ID": ACCOUNT, "AWS_SECRET_ACCESS_KEY": SECRET}


def minio_with_tls(sandbox: Sandbox, tools: Path) -> str:
    """Returns the archive's URL. The server's certificate is signed by `ca.pem`."""
    port = sandbox.new_port()
    (sandbox.folder / "certs").mkdir()
    new = ["openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
    sandbox.run(*new, "-subj", "/CN=ca", "-keyout", "ca.key", "-out", "ca.pem")
    leaf = ["-CA", "ca.pem", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE", "-addext", "subjectAltName=IP:127.0.0.1"]
    sandbox.run(*new, *leaf, "-subj", "/CN=minio", "-keyout", "certs/private.key", "-out", "certs/public.crt")
    start_minio(sandbox, tools, port, "https")
    return f"s3://{BUCKET}/etcd/main?endpoint=https://127.0.0.1:{port}"


def minio(sandbox: Sandbox, tools: Path, seed: int) -> Store:
    port, proxy_port = sandbox.new_port(), sandbox.new_port()
    start_minio(sandbox, tools, port, "http")
    url = f"s3://{BUCKET}/etcd/main?endpoint=http://127.0.0.1:{proxy_port}"
    return Store(url, Proxy(proxy_port, port, seed), "AWS_SECRET_ACCESS_KEY", "NoSuchBucket")


def azurite(sandbox: Sandbox, tools: Path, seed: int) -> Store:
    port, proxy_port = sandbox.new_port(), sandbox.new_port()
    words: list[Word] = [tools / "azurite/node_modules/.bin/azurite-blob", "--blobHost", "127.0.0.1", "--blobPort", str(port), "--silent"]
    words += ["--inMemoryPersistence", "--disableTelemetry", "--skipApiVersionCheck"]
    sandbox.spawn(*words, AZURITE_ACCOUNTS=f"{ACCOUNT}:{SECRET}")
    retry("Azurite", lambda: create_container(port))
    endpoint = f"http://127.0.0.1:{proxy_port}/{ACCOUNT}"
    sandbox.variables |= {"AZURE_STORAGE_ACCOUNT_NAME": ACCOUNT, "AZURE_STORAGE_ACCOUNT_KEY": SECRET, "AZURE_STORAGE_ENDPOINT": endpoint}
    return Store(f"az://{BUCKET}/etcd/main", Proxy(proxy_port, port, seed), "AZURE_STORAGE_ACCOUNT_KEY", "ContainerNotFound")


def create_container(port: int) -> bool:
    headers = {"x-ms-date": email.utils.formatdate(usegmt=True), "x-ms-version": "2021-12-02"}
    # The method, eleven standard headers that are absent, Azure's own headers, and the resource.
    lines = ["PUT", *[""] * 11, *(f"{name}:{value}" for name, value in headers.items())]
    lines += [f"/{ACCOUNT}/{ACCOUNT}/{BUCKET}", "restype:container"]
    signature = base64.b64encode(hmac.digest(base64.b64decode(SECRET), "\n".join(lines).encode(), "sha256")).decode()
    headers["Authorization"] = f"SharedKey {ACCOUNT}:{signature}"
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
    connection.request("PUT", f"/{ACCOUNT}/{BUCKET}?restype=container", headers=headers)
    return connection.getresponse().status in (201, 409)
