package shortrun

import (
	"os"
	"runtime"
)

// UseOneProcessor has the effect of GOMAXPROCS=1, also in child processes, unless that variable is set. A simulation runs one
// goroutine at a time, so a second processor only spins while it looks for work. Call it from TestMain.
func UseOneProcessor() {
	if mayOverride("GOMAXPROCS") {
		runtime.GOMAXPROCS(1)
		os.Setenv("GOMAXPROCS", "1")
	}
}
