module github.com/grapevine-go/grapevine/gossip/memberlist

go 1.25.0

// .ci/pin writes the version of Grapevine. In a clone, go.work substitutes the local module.
require (
	github.com/armon/go-metrics v0.4.1 // v0.4.1: the version that memberlist requires
	github.com/grapevine-go/grapevine v0.0.0-20270105111935-0e7ec980fb0d
	github.com/hashicorp/go-metrics v0.6.0 // v0.6.0: the version that memberlist requires
	github.com/hashicorp/memberlist v0.6.0 // v0.6.0: the first version without CVE-2026-14362; v0.7.0 would change an importer's metrics library
	google.golang.org/protobuf v1.36.8 // v1.36.8: the version that hashicorp/go-metrics requires
)

require (
	github.com/benbjohnson/clock v1.3.0 // indirect
	github.com/google/btree v1.1.3 // indirect
	github.com/google/go-cmp v0.6.0 // indirect
	github.com/hashicorp/errwrap v1.1.0 // indirect
	github.com/hashicorp/go-immutable-radix v1.3.1 // indirect
	github.com/hashicorp/go-msgpack/v2 v2.1.5 // indirect
	github.com/hashicorp/go-multierror v1.1.1 // indirect
	github.com/hashicorp/go-sockaddr v1.0.7 // indirect
	github.com/hashicorp/golang-lru v0.5.0 // indirect
	github.com/miekg/dns v1.1.72 // indirect
	github.com/planetscale/vtprotobuf v0.6.1-0.20240319094008-0393e58bdf10 // indirect
	github.com/sean-/seed v0.0.0-20170313163322-e2103e2c3529 // indirect
	golang.org/x/mod v0.35.0 // indirect
	golang.org/x/net v0.55.0 // indirect
	golang.org/x/sync v0.20.0 // indirect
	golang.org/x/sys v0.45.0 // indirect
	golang.org/x/text v0.37.0 // indirect
	golang.org/x/tools v0.44.0 // indirect
)
