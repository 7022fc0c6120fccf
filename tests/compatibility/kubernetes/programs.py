"""The folder that the machines see as /run/programs."""

import os
import pathlib
import shutil
import tarfile

from harness import CACHE

# What tests/compatibility/kubernetes/upstream/build has compiled.
UPSTREAM = CACHE / "kubernetes-upstream"


def fill(folder: pathlib.Path, ours: pathlib.Path, etcd: pathlib.Path, has_new_api_server: bool) -> None:
    """The pods begin with the programs in `etcd`. The other programs of Kubernetes may be older than the API server."""
    for name, source in (("kubernetes", CACHE / "kubernetes/bin"), ("reference", etcd)):
        (folder / name).mkdir()
        for program in source.iterdir():
            if program.name == "kube-apiserver" and has_new_api_server:
                program = UPSTREAM / program.name
            # The folder is in the cache, so what is installed there need not be copied.
            if program.is_relative_to(CACHE):
                os.link(program, folder / name / program.name)
            elif program.name in ("etcd", "etcdctl", "etcdutl"):
                shutil.copy(program, folder / name)
    with tarfile.open(folder / "archive", "w") as archive:
        for name in ("etcd", "etcdctl", "etcdutl"):
            archive.add(ours / name, f"etcd/{name}")
