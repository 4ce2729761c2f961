// Command gossipd runs a gossip node as a program of its own, beside programs in any language. Its
// other commands write, read and watch infos through a running gossipd. README.md begins with three
// nodes on one machine.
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

// release is the version of a build that has recorded none. The Dockerfile sets it.
var release = "unknown: it was built without version control"

// version names the commits of gossipd and of the library, as far as the build has recorded them.
func version(build *debug.BuildInfo) string {
	if build == nil || build.Main.Version == "" || build.Main.Version == "(devel)" {
		return release
	}
	for _, module := range build.Deps {
		if module.Path == "github.com/grapevine-go/grapevine" && module.Replace == nil {
			return build.Main.Version + ", with Grapevine " + module.Version
		}
	}
	return build.Main.Version + ", with Grapevine of the same commit" // go.work replaces it by that of the clone
}
