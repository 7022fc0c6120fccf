# The settings of etcd.conf as a file for `etcd --config-file`. With such a file, etcd ignores other flags and variables. To use it for the
# service, set ETCD_CONFIG_FILE="/etc/etcd/etcd.conf.yml" in etcd.conf. `man etcd` lists all keys.

# This member.
name: m1
data-dir: /var/lib/etcd/default

# The URLs on which it listens for clients, and those that it advertises to them.
listen-client-urls: http://127.0.0.1:2379
advertise-client-urls: http://127.0.0.1:2379

# The same for the other members.
listen-peer-urls: http://127.0.0.1:2380
initial-advertise-peer-urls: http://127.0.0.1:2380

# The initial cluster, read only at the first start. The state `existing` joins a running cluster.
initial-cluster: m1=http://127.0.0.1:2380
initial-cluster-token: my-cluster
initial-cluster-state: new

# TLS; the URLs above then begin with https.
#client-transport-security:
#  cert-file: /etc/etcd/server.pem
#  key-file: /etc/etcd/server-key.pem
#  trusted-ca-file: /etc/etcd/ca.pem
#  client-cert-auth: true
#peer-transport-security:
#  cert-file: /etc/etcd/peer.pem
#  key-file: /etc/etcd/peer-key.pem
#  trusted-ca-file: /etc/etcd/ca.pem
#  client-cert-auth: true

# History and size.
auto-compaction-mode: periodic
auto-compaction-retention: 1h
quota-backend-bytes: 8589934592
