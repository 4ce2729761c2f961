package streamtransport_test

import "syscall"

// errNoFiles is a temporary error from a listener.
const errNoFiles = syscall.EMFILE
