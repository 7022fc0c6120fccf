# Start etcd in this directory, because the paths are relative. `man etcd` lists all keys.
# Change the operator's copy of this file, and run `etcdutl cluster deliver`.
name:
data-dir:

# `etcdutl cluster renew` puts the hosts of the advertised URLs into the certificates.
listen-client-urls:
advertise-client-urls:
listen-peer-urls:
initial-advertise-peer-urls:
# Metrics and health checks, without TLS or a login.
listen-metrics-urls:

# An empty member founds the cluster with these members, or joins them. `etcdutl cluster` rewrites this list.
join:
cluster-size:
initial-cluster-token:
autopilot: true
# The original etcd ignores `join`. This line keeps it from founding a cluster of its own.
initial-cluster: ""

# The common name in a client's certificate is its user. Members join with root's password.
enable-auth: true
root-password-file: root-password
client-transport-security:
  cert-file: server.pem
  key-file: server-key.pem
  trusted-ca-file: client-ca.pem
  client-cert-auth: true
peer-transport-security:
  cert-file: peer.pem
  key-file: peer-key.pem
  trusted-ca-file: peer-ca.pem
  client-cert-auth: true
  # Only members have certificates of this CA. They may call from any address, such as that of a second interface.
  skip-client-san-verification: true

# Keep an hour of history.
auto-compaction-retention: 1h
