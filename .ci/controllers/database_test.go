package controllers

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// nobody is the user and the group of the database, which refuses to run as root.
const nobody = 65534

// databaseURL returns the URL at which the pods reach the server of startDatabase.
func (n *network) databaseURL() string { return "postgres://settings@" + n.gateway() + "/postgres" }

// startDatabase starts an empty PostgreSQL at the gateway of n. It runs until the test ends.
func startDatabase(t *testing.T, n *network) {
	dir, err := os.MkdirTemp("", "") // another user cannot enter t.TempDir
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(dir)) })
	must(t, os.Chown(dir, nobody, nobody))
	command := func(program string, args ...string) *exec.Cmd {
		cmd := exec.Command(program, args...)
		cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
		return cmd
	}
	_, err = output(command("initdb", "--no-sync", "--no-locale", "--auth=trust", "--username=settings", "data"))
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, "data/pg_hba.conf"), []byte("host all all samenet trust\n"), 0o600))

	p, err := startProcess(command("postgres", "-D", "data", "-h", n.gateway(), "-k", dir, "--fsync=off"),
		filepath.Join(*logDir, n.namespace+"-postgres.log"))
	must(t, err)
	t.Cleanup(func() {
		_ = p.cmd.Process.Signal(syscall.SIGQUIT) // SIGKILL would leave its children running
		<-p.exited
	})
	await(t, "the database", func() error {
		_, err := output(exec.Command("grep", "^ready", filepath.Join(dir, "data/postmaster.pid"))) // as pg_ctl does
		return err
	})
}
