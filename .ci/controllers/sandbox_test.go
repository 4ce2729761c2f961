package controllers

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// A sandbox is what the processes of a pod share: an address, a host name and a file system. An idle process keeps its
// namespaces alive while the container restarts.
type sandbox struct {
	*process
	ip          string
	user, group int
}

// startSandbox creates the sandbox of p, with its file system in the directory root. The file system has the programs of
// all images, and the volumes in mounts, each of which has the form "directory:mount point".
func startSandbox(p pod, n *network, root, log string, mounts []string) (*sandbox, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	images, err := os.ReadDir(*imageDir)
	if err != nil {
		return nil, err
	}
	errs := []error{
		os.RemoveAll(root),
		os.MkdirAll(filepath.Join(root, "etc"), 0o755),
		os.WriteFile(filepath.Join(root, "etc/resolv.conf"), []byte(n.resolvConf()), 0o644),
	}
	for _, image := range images {
		errs = append(errs, os.Link(filepath.Join(*imageDir, image.Name()), filepath.Join(root, image.Name())))
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}

	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer r.Close()
	cmd := exec.Command(self, append([]string{"sandbox", p.Metadata.Name, root, "/proc:/proc"}, mounts...)...)
	cmd.Stdout = w
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS, Unshareflags: syscall.CLONE_NEWNS}
	s := &sandbox{user: p.Spec.SecurityContext.RunAsUser, group: p.Spec.SecurityContext.FSGroup}
	s.process, err = startProcess(cmd, log)
	w.Close()
	if err != nil {
		return nil, err
	}
	if _, err = io.ReadFull(r, make([]byte, 1)); err == nil {
		s.ip, err = n.connect(cmd.Process.Pid)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(root, "etc/hosts"), fmt.Appendf(nil, "127.0.0.1 localhost\n%s %s\n", s.ip, p.Metadata.Name), 0o644)
	}
	if err != nil {
		s.kill()
		return nil, fmt.Errorf("start the sandbox: %w", err)
	}
	return s, nil
}

// runSandbox is the idle process of a sandbox. It prints a line when the sandbox is complete.
func runSandbox(hostname, root string, mounts []string) error {
	for _, mount := range mounts {
		from, to, _ := strings.Cut(mount, ":")
		to = filepath.Join(root, to)
		if err := errors.Join(os.MkdirAll(to, 0o755), syscall.Mount(from, to, "", syscall.MS_BIND, "")); err != nil {
			return fmt.Errorf("mount %s: %w", mount, err)
		}
	}
	if err := errors.Join(syscall.Sethostname([]byte(hostname)), syscall.Chroot(root), os.Chdir("/")); err != nil {
		return err
	}
	fmt.Println("complete")
	for {
		time.Sleep(time.Hour)
	}
}

// command returns a command that runs in the sandbox, as the pod's user. Signals reach it directly, because nsenter
// replaces itself with the program.
func (s *sandbox) command(env []string, args ...string) *exec.Cmd {
	cmd := exec.Command("nsenter", append([]string{
		fmt.Sprint("--target=", s.cmd.Process.Pid), "--net", "--uts", "--mount", "--root", "--wd",
		fmt.Sprint("--setuid=", s.user), fmt.Sprint("--setgid=", s.group), "--",
	}, args...)...)
	cmd.Env = append([]string{}, env...) // a nil Env would inherit the environment of the test
	return cmd
}
