package filestore_test

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/storage/filestore"
)

const childVariable = "GRAPEVINE_FILESTORE_CHILD" // holds the directory and the number of the first value to write

// TestKill kills processes while they write, and checks that every completed Put survives and that no value is
// torn.
func TestKill(t *testing.T) {
	if job := os.Getenv(childVariable); job != "" {
		writeForever(t, job)
	}
	rounds := 10
	if os.Getenv("GRAPEVINE_FULL") != "" {
		rounds = 200
	}
	dir, last := t.TempDir(), 0
	for round := range rounds {
		begun, returned := killChild(t, dir, last, 10+round%60)
		s, err := filestore.Open(dir)
		if err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		value, err := s.Get(t.Context(), "key")
		if err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		last = 0
		fmt.Sscanf(string(value), "%d:", &last)
		if last < returned || last > begun || !bytes.Equal(value, numbered(last)) {
			t.Fatalf("round %d: Get returned %d bytes that begin with %.20q, though the Put of value %d had returned, and that "+
				"of %d was the last to begin", round, len(value), value, returned, begun)
		}
		if got := names(t, dir); got != "key-key lock" {
			t.Errorf("round %d: files: %s, want key-key lock", round, got)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// killChild starts a process that writes values numbered from last+1, and kills it after the given number of output
// lines. It returns the numbers of the last Put that started and the last Put that returned.
func killChild(t *testing.T, dir string, last, lines int) (begun, returned int) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestKill$", "-test.timeout=1m")
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%d %s", childVariable, last, dir))
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var text strings.Builder
	for scan, n := bufio.NewScanner(out), 1; scan.Scan(); n++ {
		fmt.Fprintln(&text, scan.Text())
		fmt.Sscanf(scan.Text(), "put %d", &begun)
		fmt.Sscanf(scan.Text(), "returned %d", &returned)
		if n == lines {
			cmd.Process.Kill()
		}
	}
	if err := cmd.Wait(); err == nil || returned == 0 {
		t.Fatalf("the child process ended with %v before it was killed:\n%s", err, text.String())
	}
	return begun, returned
}

// writeForever writes values in the child process. It reports each step, so that the parent can
// kill it after any of them.
func writeForever(t *testing.T, job string) {
	var last int
	fmt.Sscanf(job, "%d", &last)
	_, dir, _ := strings.Cut(job, " ")
	s, err := filestore.OpenSync(dir, func(f *os.File) error {
		fmt.Println("sync")
		defer fmt.Println("synced")
		return f.Sync()
	})
	for n := last + 1; err == nil; n++ {
		fmt.Println("put", n)
		if err = s.Put(t.Context(), "key", numbered(n)); err == nil {
			fmt.Println("returned", n)
		}
	}
	t.Fatal(err)
}

// numbered returns test value number n, which is up to 1 MB long.
func numbered(n int) []byte {
	return append(fmt.Appendf(nil, "%d:", n), bytes.Repeat([]byte{byte(n)}, n*7919%1_000_000)...)
}
