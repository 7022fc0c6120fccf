module quorate/tests/compatibility/tls/table

go 1.27

// The verdicts must be those of etcd, whose releases have these defaults.
godebug default=go1.26
