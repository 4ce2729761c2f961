package main

import (
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	if _, ok := os.LookupEnv(memberVariable); ok {
		main()
		return
	}
	m.Run()
}

// freePorts returns the first of n free loopback ports. They are below the range from which the system picks ports, so that
// no connection takes one while its member restarts.
func freePorts(t *testing.T, n int) int {
	free := 0
	for port := 20_000 + os.Getpid()%100*100; port < 32_000; port++ {
		l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
		if err != nil {
			free = 0
			continue
		}
		l.Close()
		free++
		if free == n {
			return port - n + 1
		}
	}
	t.Fatalf("no %d consecutive ports are free", n)
	return 0
}

// TestMigrate runs one small cluster. With GRAPEVINE_FULL, it runs five members in all four combinations, and pauses for
// long enough that the failure detectors reach their verdicts.
func TestMigrate(t *testing.T) {
	runs := []options{{members: 2, kill: true, key: true}}
	if os.Getenv("GRAPEVINE_FULL") != "" {
		runs = nil
		for i := range 4 {
			runs = append(runs, options{members: 5, kill: i&1 != 0, key: i&2 != 0, pause: 4 * time.Second})
		}
	}
	port := freePorts(t, 5*len(runs))
	var wg sync.WaitGroup // the runs mostly sleep, so t.Parallel would allow too few
	for i, o := range runs {
		o.port = port + 5*i
		wg.Go(func() {
			t.Run(fmt.Sprintf("kill=%v,key=%v", o.kill, o.key), func(t *testing.T) {
				var out strings.Builder
				if err := migrate(o, io.MultiWriter(&out, t.Output())); err != nil {
					t.Fatal(err)
				}
				if want := regexp.MustCompile(`Lost deliveries: 0 of [1-9]`); !want.MatchString(out.String()) {
					t.Errorf("no delivery was checked: the output does not match %q", want)
				}
			})
		})
	}
	wg.Wait()
}
