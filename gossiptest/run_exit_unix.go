//go:build unix

package gossiptest

import (
	"io"
	"os"
	"os/exec"
	"syscall"
)

// startExitPrinter starts a process that prints the last line written to the result once this process has ended, and then exits.
// It expands the escapes \n and \\ in that line. startExitPrinter returns nil if the system has no shell.
func startExitPrinter() io.Writer {
	const script = `trap '' HUP INT QUIT TERM TTOU; while IFS= read -r line; do last=$line; done; printf %b "$last" >&2`
	cmd := exec.Command("/bin/sh", "-c", script)
	cmd.Env, cmd.Stderr = []string{}, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // a timeout may kill the whole process group of the test
	lines, err := cmd.StdinPipe()
	if err != nil || cmd.Start() != nil {
		return nil
	}
	return lines
}
