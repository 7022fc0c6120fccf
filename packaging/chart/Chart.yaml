apiVersion: v2
name: quorate
description: A cluster of Quorate, the key-value store that is compatible with etcd
# Both are Quorate's version. Templates must not use them: a selector can't change, and a new label would restart the pods.
version: 0.4.0
appVersion: "0.4.0"
kubeVersion: ">=1.27.0-0"
