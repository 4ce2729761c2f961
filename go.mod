module github.com/grapevine-go/grapevine

go 1.27.0

require (
	github.com/KimMachineGun/automemlimit v1.0.2
	github.com/benbjohnson/clock v1.3.5
	github.com/clipperhouse/uax29/v2 v2.7.1
	github.com/golang/mock v1.6.0
	github.com/google/go-cmp v0.7.0
	github.com/planetscale/vtprotobuf v0.6.2
	golang.org/x/net v0.65.0
	golang.org/x/text v0.45.0
	google.golang.org/grpc v1.86.0
	google.golang.org/protobuf v1.36.12
)

require (
	github.com/pbnjay/memory v0.0.0-20210728143218-7b4eea64cf58 // indirect
	golang.org/x/sys v0.51.0 // indirect
	google.golang.org/genproto/googleapis/rpc v0.0.0-20261221170044-6871568f69e5 // indirect
)
