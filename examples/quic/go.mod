module github.com/grapevine-go/grapevine/examples/quic

go 1.27.0

// .ci/pin writes the version of Grapevine. In a clone, go.work substitutes the local module.
require (
	github.com/grapevine-go/grapevine v0.0.0-20270105221153-5db0347b402b
	github.com/quic-go/quic-go v0.67.0
)

require (
	github.com/benbjohnson/clock v1.3.0 // indirect
	github.com/planetscale/vtprotobuf v0.6.1-0.20240319094008-0393e58bdf10 // indirect
	golang.org/x/crypto v0.60.0 // indirect
	golang.org/x/net v0.64.0 // indirect
	golang.org/x/sys v0.50.0 // indirect
	golang.org/x/text v0.44.0 // indirect
	google.golang.org/protobuf v1.36.11 // indirect
)
