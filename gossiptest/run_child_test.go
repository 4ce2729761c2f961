package gossiptest

import (
	"os"
	"os/exec"
	"testing"
)

// childTimeout is the timeout flag for tests in a child process. On an idle machine, each passes in less than a
// second.
const childTimeout = "-test.timeout=1m"

// again reruns the current test in a child process with the given environment variables, and returns its output and
// exit code. The child exits after childTimeout even if the parent is gone.
func again(t *testing.T, variables ...string) (text string, code int) {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", childTimeout)
	cmd.Env = append(os.Environ(), variables...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}
