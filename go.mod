module github.com/grapevine-go/grapevine

go 1.25.0

// These versions are the minimum that importers get, so each is the lowest that passes the tests, and its comment
// gives the reason.
require (
	github.com/benbjohnson/clock v1.3.0 // v1.3.0: in older versions, a callback that stops its own timer deadlocks
	github.com/golang/mock v1.5.0 // v1.5.0: older versions do not report missing calls at the end of a test
	github.com/google/go-cmp v0.6.0 // v0.6.0: gRPC requires it
	github.com/planetscale/vtprotobuf v0.6.1-0.20240319094008-0393e58bdf10 // v0.6.1-0.20240319094008-0393e58bdf10: gRPC requires it
	golang.org/x/net v0.26.0 // v0.26.0: gRPC requires it
	golang.org/x/text v0.16.0 // v0.16.0: gRPC requires it
	google.golang.org/grpc v1.66.2 // v1.66.2: older versions link package testing, and CodecV2 was added in v1.66.0
	google.golang.org/protobuf v1.34.1 // v1.34.1: gRPC requires it
)

require (
	golang.org/x/sys v0.21.0 // indirect
	google.golang.org/genproto/googleapis/rpc v0.0.0-20240604185151-ef581f913117 // indirect
)
