package grpctransport

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// patchedVersion is the lowest version of gRPC that fixes all the advisories in SECURITY.md. This module does not
// require it, because that would raise the version for every importer, including those that never link gRPC.
const patchedVersion = "1.83.2"

// versionWarning limits the warning to one per process, because all Transports share one gRPC.
var versionWarning sync.Once

// warnIfVulnerable logs a warning if the given version of gRPC has known vulnerabilities.
func warnIfVulnerable(log *slog.Logger, version string) {
	if slices.Compare(versionNumbers(version), versionNumbers(patchedVersion)) < 0 {
		log.Warn("gossip is served by a gRPC version with known vulnerabilities; "+
			"upgrade google.golang.org/grpc in your go.mod, and see Grapevine's SECURITY.md",
			"grpc_version", version, "fixed_in", patchedVersion)
	}
}

// versionNumbers returns the major, minor and patch numbers of a value of grpc.Version. A development version, such
// as 1.84.0-dev, counts as the first release of the previous minor version, because it may lack all later patches.
func versionNumbers(version string) []int {
	var major, minor, patch int
	_, _ = fmt.Sscanf(version, "%d.%d.%d", &major, &minor, &patch) // a malformed version counts as old
	if strings.HasSuffix(version, "-dev") {
		return []int{major, minor - 1, 0}
	}
	return []int{major, minor, patch}
}

// checkMethod returns an error if the call of ctx has a method path without the leading slash. Before version 1.79.3,
// gRPC routes such a call to the handler but shows interceptors the path as it was sent (GO-2026-4762). An
// interceptor that checks only paths below "/grapevine.gossip.v1.Gossip/" would let it pass without credentials.
func checkMethod(ctx context.Context) error {
	if method, ok := grpc.Method(ctx); ok && !strings.HasPrefix(method, "/") {
		return status.Errorf(codes.Unimplemented, "malformed method name: %q", method)
	}
	return nil
}
