module quorate/tests/tls/table

go 1.24
