apiVersion: v2
name: etcd
description: For tests. Real etcd with the names, labels, Secrets and folders that a release of Bitnami's chart has, without its scripts.
version: 1.0.0
