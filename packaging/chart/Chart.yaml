apiVersion: v2
name: quorate
description: A cluster of Quorate, the key-value store that is compatible with etcd
version: 0.1.0
kubeVersion: ">=1.27.0-0"
