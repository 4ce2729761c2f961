module example.com/raft

go 1.27.0

replace github.com/grapevine-go/grapevine => ../..

require (
	github.com/anishathalye/porcupine v1.3.1
	github.com/grapevine-go/grapevine v0.0.0-00010101000000-000000000000
	github.com/hashicorp/raft v1.8.0
)

require (
	github.com/KimMachineGun/automemlimit v1.0.2 // indirect
	github.com/benbjohnson/clock v1.3.5 // indirect
	github.com/fatih/color v1.13.0 // indirect
	github.com/google/go-cmp v0.7.0 // indirect
	github.com/hashicorp/go-hclog v1.6.3 // indirect
	github.com/hashicorp/go-immutable-radix v1.3.1 // indirect
	github.com/hashicorp/go-metrics v0.7.0 // indirect
	github.com/hashicorp/go-msgpack/v2 v2.1.5 // indirect
	github.com/hashicorp/golang-lru v1.0.2 // indirect
	github.com/mattn/go-colorable v0.1.12 // indirect
	github.com/mattn/go-isatty v0.0.14 // indirect
	github.com/pbnjay/memory v0.0.0-20210728143218-7b4eea64cf58 // indirect
	github.com/planetscale/vtprotobuf v0.6.2 // indirect
	golang.org/x/sys v0.51.0 // indirect
	golang.org/x/text v0.45.0 // indirect
	google.golang.org/protobuf v1.36.12 // indirect
)
