package gossiptest

import (
	"slices"
	"strings"
)

// These are the remedies for code that looks up the name of a simulated host in the machine's DNS.
const (
	lookupRemedy = "set net.DefaultResolver to gossiptest.HostResolver() in TestMain"
	grpcRemedy   = `give grpc.NewClient a target such as "passthrough:///n0:80", or ` + lookupRemedy
)

// lookupHangAdvice returns the report line for a hung run in which a DNS lookup keeps time from passing, or else "". causes holds
// the stacks of the goroutines that keep time from passing, and own those of the whole run.
func lookupHangAdvice(causes, own []string) string {
	isIn := func(stacks []string, function string) bool {
		return slices.ContainsFunc(stacks, func(stack string) bool { return strings.Contains(stack, "\n"+function) })
	}
	switch {
	case !isIn(causes, "net.(*Resolver).") && !isIn(causes, "net.cgoLookup"):
		return ""
	case isIn(own, "google.golang.org/grpc/internal/resolver/dns."):
		return "gRPC is asking a DNS server outside the simulation: " + grpcRemedy + ".\n"
	}
	return "The run is asking a DNS server outside the simulation: use the host's IP address, or " + lookupRemedy + ".\n"
}

// lookupAdvice returns the report line for a run that has failed with an error of gRPC's DNS resolver, or else "". That happens in place
// of a hang if the machine's DNS server answers. The kit does not import gRPC, and a failure is only text, so it matches the text.
// An unknown name gives the same error as an empty list from any other resolver, so the advice states its condition.
func (o outcome) lookupAdvice() string {
	if !slices.ContainsFunc(o.failures, func(f failure) bool {
		return strings.Contains(f.text, "resolver error: produced zero addresses") || strings.Contains(f.text, "dns: A record lookup error")
	}) {
		return ""
	}
	return "  gRPC has found no address for its target. If the target is the name of a simulated host, gRPC has asked DNS: " + grpcRemedy + "\n"
}
