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

// lookupHangAdvice returns the report line for a hung run in which a DNS lookup is in progress, or "" if there is none. own holds
// the stacks of the run.
func lookupHangAdvice(own []string) string {
	isIn := func(function string) bool {
		return slices.ContainsFunc(own, func(stack string) bool { return strings.Contains(stack, "\n"+function) })
	}
	switch {
	case !isIn("net.(*Resolver)."):
		return ""
	case isIn("google.golang.org/grpc/internal/resolver/dns."):
		return "gRPC is asking a DNS server outside the simulation: " + grpcRemedy + ".\n"
	}
	return "The run is asking a DNS server outside the simulation: use the host's IP address, or " + lookupRemedy + ".\n"
}

// lookupAdvice returns the report line for a run that has failed with the error of gRPC's resolver, or else "". That happens in place
// of a hang if the machine's DNS server answers. The kit does not import gRPC, and a failure is only text, so it matches the text.
func (o outcome) lookupAdvice() string {
	if !slices.ContainsFunc(o.failures, func(f failure) bool {
		return strings.Contains(f.text, "name resolver error") || strings.Contains(f.text, "dns: A record lookup error")
	}) {
		return ""
	}
	return "  gRPC has not found its target in DNS. If the target is a simulated host, " + grpcRemedy + "\n"
}
