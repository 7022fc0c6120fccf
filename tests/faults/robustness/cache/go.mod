// The robustness tests don't use this module, which their own requires, and which was never published.
module go.etcd.io/etcd/cache/v3

go 1.27
