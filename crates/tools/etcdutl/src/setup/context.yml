# For `etcdctl --context`. Paths are relative to this file. `etcdutl cluster` rewrites the endpoints.
endpoints:
cacert: ca.pem
cert: client.pem
key: client-key.pem
