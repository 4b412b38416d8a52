// Not tidied: `go mod tidy` would remove the suites, which main.go builds but does not import.
module catena/tests/etcd_suites

go 1.27

require go.etcd.io/etcd/tests/v3 v3.7.1
