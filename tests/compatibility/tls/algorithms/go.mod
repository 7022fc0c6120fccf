module quorate/tests/compatibility/tls/algorithms

go 1.27
