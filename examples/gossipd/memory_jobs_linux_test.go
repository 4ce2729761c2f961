package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// TestAllJobsFlooded offers one daemon with 256 MiB ten times each limit on presence, rate limits and waiting reads. The
// floods run concurrently, and keep what they were granted. Entries then fill the node, and the most costly batches follow.
func TestAllJobsFlooded(t *testing.T) {
	if os.Getenv("GRAPEVINE_FULL") == "" {
		t.Skip("takes minutes: run make processes ONLY=memory_cap")
	}
	const limit = 256 << 20
	p := startLimiters(t, 1, "--memory="+strconv.Itoa(limit), "--rate-limits=l0=5/1h,l1=5/1h,l2=5/1h,l3=5/1h")[0]
	p.want("allowed", "allow", "l0", "first", "--cost=5")
	elsewhere := newProcess(t, "b", "--cluster=limits", "--name=b", "--listen="+hosts[0]+":0")
	elsewhere.start()
	_, lost := infoClient(elsewhere)(http.MethodPut, "key=lost", "v")
	f := &flood{process: p, client: p.httpClient()}
	f.client.Timeout = 0

	var floods sync.WaitGroup
	floods.Go(f.tenants)
	floods.Go(func() { f.waitingReads(lost.Revision) })
	floods.Go(f.presence)
	floods.Wait()
	f.logMemory("the floods")
	if t.Failed() {
		return
	}

	revision, _ := p.run("put", "k", "v", "--print-revision")
	f.data()
	f.logMemory("filling --max-bytes")

	floods.Go(func() { f.waitingReads(lost.Revision) }) // the first ones may have timed out
	floods.Go(f.costlyBatches)
	floods.Go(f.stalledFollowers)
	floods.Wait()
	f.idleFollowers()
	f.logMemory("costly batches and followers")

	p.want(fmt.Sprintf(`"session_users":%d`, floodUsers), "status", "--json")
	if out, code := p.run("allow", "l0", "first"); code != 4 {
		t.Errorf("after the flood, the first tenant gets exit status %d, %q, want 4", code, out)
	}
	p.want("v", "get", "k", "--revision", strings.TrimSpace(revision))
	if peak := p.peakMemory(); peak >= limit && !isRace() {
		t.Errorf("the daemon used %d MiB, want less than %d", peak>>20, limit>>20)
	}
}

// These are the default limits of a daemon with 256 MiB. floodTenants is the sum for all limiters.
const (
	floodSessions, floodWatches, floodReads = 102, 102, 204
	floodUsers, floodTenants, floodBatch    = 13_107, 1 << 18, 256 << 10
)

// A flood sends a daemon more than it accepts. Its methods may run on any goroutine.
type flood struct {
	*process
	client   *http.Client
	sessions []string // set by presence
}

func (f *flood) logMemory(after string) {
	_, metrics := f.fetch("GET /metrics", "")
	sizes := regexp.MustCompile(`(?m)^go_memstats_(next_gc|stack_inuse)_bytes .*`).FindAllString(metrics, -1)
	f.t.Logf("after %s: peak %d MiB, %q", after, f.peakMemory()>>20, sizes)
}

// offer calls try n times, and checks that the given number of calls succeeds and that the others name the flag.
func (f *flood) offer(n, want int, flag string, try func(i int) error) {
	var slowest time.Duration
	accepted := 0
	for i := range n {
		start := time.Now()
		err := try(i)
		if err == nil {
			accepted++
			continue
		}
		slowest = max(slowest, time.Since(start))
		if !strings.Contains(err.Error(), flag) {
			f.t.Errorf("a refusal is %q, want %s in it", err, flag)
			return
		}
	}
	if accepted != want {
		f.t.Errorf("%s: %d of %d requests were accepted, want %d", flag, accepted, n, want)
	}
	f.t.Logf("%s: the slowest refusal took %v", flag, slowest)
}

func (f *flood) tenants() {
	conn, err := net.Dial("unix", f.proxySocket())
	if err != nil {
		f.t.Error(err)
		return
	}
	conn.SetDeadline(time.Now().Add(10 * time.Minute))

	const requests = 10 * floodTenants
	var sender sync.WaitGroup
	sender.Go(func() {
		out := bufio.NewWriter(conn)
		for i := range requests {
			fmt.Fprintf(out, "HEAD /v1/allow/l%d/User HTTP/1.1\r\nUser: %d\r\n\r\n", i%4, i)
		}
		out.Flush()
	})
	statuses, in := make(map[int]int), bufio.NewReader(conn)
	for range requests {
		status, _ := readHTTPHead(in)
		statuses[status]++
	}
	conn.Close()
	sender.Wait()

	f.t.Logf("tenants: statuses %v", statuses)
	if statuses[200] < floodTenants/2 || statuses[503] == 0 || statuses[200]+statuses[503] != requests {
		f.t.Errorf("the tenants get the statuses %v, want 200 up to the limit, and then 503", statuses)
	}
}

// waitingReads returns when the reads beyond the limit have been refused. The others wait until the test ends.
func (f *flood) waitingReads(revision string) {
	responses := make(chan string, 10*floodReads) // has room for all
	padding := strings.Repeat("x", 32<<10)
	for range 10 * floodReads {
		conn, err := net.Dial("unix", strings.TrimPrefix(f.api, "--api=unix:"))
		if err != nil {
			f.t.Error(err)
			return
		}
		f.t.Cleanup(func() { conn.Close() })
		conn.SetDeadline(time.Now().Add(10 * time.Minute))
		fmt.Fprintf(conn, "GET /v1/info?key=lost&timeout=1m&revision=%s HTTP/1.0\r\nHost: localhost\r\nPadding: %s\r\n\r\n", revision, padding)
		go func() {
			text, _ := io.ReadAll(conn) // an error shows in the text
			responses <- string(text)
		}()
	}
	for range 9 * floodReads {
		if text := <-responses; !strings.Contains(text, "--max-waiting-reads") {
			f.t.Errorf("a read beyond the limit gets %q, want the flag", text)
			return
		}
	}
}

func (f *flood) presence() {
	ctx := f.t.Context()
	f.offer(10*floodSessions, floodSessions, "--max-sessions", func(int) error {
		id, _, err := openSession(ctx, f.client)
		if err == nil {
			f.sessions = append(f.sessions, id)
		}
		return err
	})
	if len(f.sessions) == 0 {
		return
	}

	const users = 500 // in a batch
	f.offer(10*floodUsers/users, floodUsers/users, "--max-users", func(i int) error {
		text, err := sendBatch(ctx, f.client, f.sessions[0], batchOf("u", i*users, (i+1)*users, strings.Repeat("v", 230)))
		if strings.Contains(text, "refused") {
			return fmt.Errorf("refused: %.300s", text)
		}
		return err
	})
	f.offer(10, 0, "--max-batch", func(int) error {
		_, err := sendBatch(ctx, f.client, f.sessions[0], make([]byte, 10*floodBatch))
		return err
	})
}

// costlyBatches concurrently sends the batches that take the most memory for their size.
func (f *flood) costlyBatches() {
	batch := []byte(`{"enter":{`)
	for i := int64(0); len(batch) < floodBatch-100; i++ {
		batch = fmt.Appendf(batch, `"%s":{"u":""},`, strconv.FormatInt(i, 36))
	}
	batch = append(batch, `"":{}}}`...)

	var sending sync.WaitGroup
	for _, id := range f.sessions[:10] {
		sending.Go(func() {
			text, err := sendBatch(f.t.Context(), f.client, id, batch)
			for i := 0; i < 3 && err != nil; i++ { // on a busy machine, the daemon may close the request as stalled
				text, err = sendBatch(f.t.Context(), f.client, id, batch)
			}
			if !strings.Contains(text, "--max-users") {
				f.t.Errorf("the response to a costly batch is %.200s, %v, want --max-users in it", text, err)
			}
		})
	}
	sending.Wait()
}

// stalledFollowers opens watches that never read, and closes them after a while.
func (f *flood) stalledFollowers() {
	ctx, cancel := context.WithTimeout(f.t.Context(), 5*time.Second)
	defer cancel()
	var following sync.WaitGroup
	for range 10 * floodWatches {
		following.Go(func() { openRequest(ctx, f.client, http.MethodGet, "/v1/watch-rooms", nil) })
	}
	following.Wait()
	<-ctx.Done()
}

// idleFollowers takes all watches, and then asks for more.
func (f *flood) idleFollowers() {
	follow := func(int) error {
		_, err := openRequest(f.t.Context(), f.client, http.MethodGet, "/v1/watch-rooms?room=empty", nil)
		return err
	}
	deadline := time.Now().Add(time.Minute)
	for i := range floodWatches {
		for err := follow(i); err != nil; err = follow(i) { // the daemon may not have noticed every disconnection yet
			if time.Now().After(deadline) {
				f.t.Error(err)
				return
			}
			time.Sleep(20 * time.Millisecond)
		}
	}
	f.offer(10*floodWatches, 0, "--max-watches", follow)
}

// data writes entries until the node is full.
func (f *flood) data() {
	value := make([]byte, 2<<10)
	for i := 0; ; i++ {
		body, err := openRequest(f.t.Context(), f.client, http.MethodPut, "/v1/info?key=data:"+strconv.Itoa(i), value)
		if err != nil {
			if !strings.Contains(err.Error(), "--max-bytes") {
				f.t.Errorf("write %d fails with %q, want --max-bytes in it", i, err)
			}
			return
		}
		io.Copy(io.Discard, body)
		body.Close()
	}
}
