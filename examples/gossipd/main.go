// Command gossipd runs a Grapevine node as a standalone daemon, so that programs in any language can use the
// replicated key-value store. "gossipd run" starts a node. The other subcommands write, read and watch entries
// through the HTTP control API of a running node. See README.md for a quick start.
package main

import (
	"os"
	"runtime/debug"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/cli"
)

func main() {
	build, _ := debug.ReadBuildInfo()
	os.Exit(cli.Main(version(build)))
}

// release is the version to report if the binary has no version control information. The Dockerfile sets it with
// -ldflags=-X=main.release=VERSION.
var release = "unknown: it was built without version control"

// version returns the versions of gossipd and of the Grapevine library, as recorded in the build information.
func version(build *debug.BuildInfo) string {
	if build == nil || build.Main.Version == "" || build.Main.Version == "(devel)" {
		return release
	}
	for _, module := range build.Deps {
		if module.Path == "github.com/grapevine-go/grapevine" && module.Replace == nil {
			return build.Main.Version + ", with Grapevine " + module.Version
		}
	}
	// In a clone of the repository, go.work replaces the library with the local copy.
	return build.Main.Version + ", with Grapevine of the same commit"
}
