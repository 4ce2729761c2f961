//go:build clients && unix

package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
)

// readmeBlock returns the first code block in the given language under a heading of the README.
func readmeBlock(t *testing.T, heading, language string) string {
	t.Helper()
	page, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	_, block, found := strings.Cut(section, "```"+language+"\n")
	if !found {
		t.Fatalf("README.md has no %s block under %q", language, heading)
	}
	block, _, _ = strings.Cut(block, "```")
	return block
}

// startShell starts Bash in an empty directory, with gossipd in its path and with the Python client. It returns a function
// that types a script. At a comment, that function instead reads the output until a line matches the comment, in which
// "..." stands for any text.
func startShell(t *testing.T) (run func(script string)) {
	clients, err := filepath.Abs("clients")
	if err != nil {
		t.Fatal(err)
	}
	cmd := clientOf(t, &process{}, "bash")
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), "no_proxy=*", "PYTHONPATH="+clients, "PYTHONDONTWRITEBYTECODE=1",
		"PATH="+filepath.Dir(os.Getenv("GOSSIPD_TEST_BINARY"))+":"+os.Getenv("PATH"))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // also the background jobs
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	read, _ := readLines(t, cmd)

	return func(script string) {
		t.Helper()
		for line := range strings.Lines(script) {
			comment, isComment := strings.CutPrefix(strings.TrimSpace(line), "# ")
			if !isComment {
				io.WriteString(in, strings.TrimSuffix(line, "\n")+"\n") // if Bash has exited, the next read fails
				continue
			}
			t.Log("waiting for", comment)
			want := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(comment), `\.\.\.`, ".*") + "$")
			for !want.MatchString(strings.TrimSpace(read(""))) { // a watch sends spaces as heartbeats
			}
		}
	}
}

// TestClientsREADME types the examples at the top of the README into a shell, with free addresses.
func TestClientsREADME(t *testing.T) {
	t.Parallel()
	var health atomic.Int32 // the status of the health check, or 0 if it hangs
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if status := health.Load(); status != 0 {
			w.WriteHeader(int(status))
			return
		}
		<-r.Context().Done()
	}))
	t.Cleanup(service.Close)
	nodes, apis := freeAddrs(t), freeAddrs(t)
	addresses := strings.NewReplacer("127.0.0.1:7946", nodes[0], "127.0.0.1:7947", nodes[1], "127.0.0.1:7948", nodes[2],
		"127.0.0.1:8001", apis[0], "127.0.0.1:8002", apis[1], "127.0.0.1:8003", apis[2],
		"10.0.0.5:9000", service.Listener.Addr().String())

	run := startShell(t)
	for _, heading := range []string{
		"Three nodes in two minutes", "Share configuration", "Read your own write", "Limit request rates", "See who is online",
		"Revisions",
	} {
		run(addresses.Replace(readmeBlock(t, heading, "sh")))
	}
	run("python3 -W error - <<'END'\n" + addresses.Replace(readmeBlock(t, "Python", "python")) + "END\necho status $?\n# status 0")

	run(`curl -sN "$b/v1/watch?prefix=service:" &`)
	health.Store(http.StatusOK)
	run(addresses.Replace(readmeBlock(t, "Register a service while it is healthy", "sh")))
	const listed, unlisted = `# {"event":"added"..."key":"service:shop:...`, `# {"event":"deleted"..."key":"service:shop:...`
	for _, failure := range []int32{http.StatusInternalServerError, 0} {
		run(listed)
		health.Store(failure)
		run(unlisted)
		health.Store(http.StatusOK)
	}
	run(listed)
	run("kill $!\n" + `# {"event":"expired"..."key":"service:shop:...`)
}
