package controllers

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// A process is a program that runs in the background. It is safe for concurrent use.
type process struct {
	cmd    *exec.Cmd
	exited chan struct{} // closed once cmd.ProcessState is set
}

// startProcess starts cmd, and appends its output to the file log. It leaves cmd.Stdout alone if that is set.
func startProcess(cmd *exec.Cmd, log string) (*process, error) {
	f, err := os.OpenFile(log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	cmd.Stderr = f
	if cmd.Stdout == nil {
		cmd.Stdout = f
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &process{cmd: cmd, exited: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // cmd.ProcessState has the result
		close(p.exited)
	}()
	return p, nil
}

func (p *process) hasExited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// kill sends SIGKILL, and waits until the process has exited. It does nothing if p is nil.
func (p *process) kill() {
	if p != nil {
		_ = p.cmd.Process.Kill() // fails if the process has already exited
		<-p.exited
	}
}

// output runs cmd to its end, and returns what it has printed. An error includes that text.
func output(cmd *exec.Cmd) (string, error) {
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", cmd, err, out)
	}
	return strings.TrimSpace(string(out)), nil
}
