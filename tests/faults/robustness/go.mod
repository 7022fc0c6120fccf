module quorate.test/robustness

go 1.27

require go.etcd.io/etcd/tests/v3 v3.7.5

require go.etcd.io/gofail v0.2.0 // indirect

replace go.etcd.io/etcd/cache/v3 => ./cache

tool go.etcd.io/gofail
