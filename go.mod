module github.com/grapevine-go/grapevine

go 1.25.0

// These versions are the minimum that importers get. Raise one only for a fix that the library needs, or for a vulnerability.
require (
	github.com/benbjohnson/clock v1.3.0
	github.com/golang/mock v1.5.0
	github.com/google/go-cmp v0.7.0
	github.com/planetscale/vtprotobuf v0.6.1-0.20240319094008-0393e58bdf10
	golang.org/x/net v0.58.0
	google.golang.org/grpc v1.83.2
	google.golang.org/protobuf v1.36.11
)

require golang.org/x/text v0.41.0

require (
	golang.org/x/sys v0.47.0 // indirect
	google.golang.org/genproto/googleapis/rpc v0.0.0-20260526163538-3dc84a4a5aaa // indirect
)
