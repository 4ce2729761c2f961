module github.com/grapevine-go/grapevine/gossiptest/linearizability

go 1.27.0

// .ci/pin writes the version of Grapevine. In a clone, go.work substitutes the local module.
require (
	github.com/anishathalye/porcupine v1.3.1
	github.com/grapevine-go/grapevine v0.0.0-20270110112353-439cdd6fde1d
)

require (
	github.com/KimMachineGun/automemlimit v1.0.2 // indirect
	github.com/benbjohnson/clock v1.3.5 // indirect
	github.com/google/go-cmp v0.7.0 // indirect
	github.com/pbnjay/memory v0.0.0-20210728143218-7b4eea64cf58 // indirect
	github.com/planetscale/vtprotobuf v0.6.2 // indirect
	golang.org/x/text v0.45.0 // indirect
	google.golang.org/protobuf v1.36.12 // indirect
)
