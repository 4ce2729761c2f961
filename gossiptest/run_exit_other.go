//go:build !unix

package gossiptest

import "io"

// startExitPrinter returns nil, because the system has no POSIX shell.
func startExitPrinter() io.Writer { return nil }
