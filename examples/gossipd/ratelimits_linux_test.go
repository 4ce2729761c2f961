package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
)

func TestProxyGroup(t *testing.T) {
	skipIfShort(t)
	group := groupToShare(t)
	p := startLimiters(t, 1, "--rate-limits=api=5/1s", "--proxy-api-group="+group.Name)[0]
	for path, want := range map[string]os.FileMode{p.proxySocket(): 0o660, strings.TrimPrefix(p.api, "--api=unix:"): 0o600} {
		f, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		id := fmt.Sprint(f.Sys().(*syscall.Stat_t).Gid)
		if f.Mode().Perm() != want || want == 0o660 && id != group.Gid {
			t.Errorf("%s has mode %o and group %s, want mode %o", path, f.Mode().Perm(), id, want)
		}
	}
}

// TestTenantFlood sends each of a daemon's limiters ten times as many tenants as fit in its memory. With one limiter, the
// library evicts buckets. With four, the daemon refuses new tenants.
func TestTenantFlood(t *testing.T) {
	if os.Getenv("GRAPEVINE_FULL") == "" {
		t.Skip("sends millions of requests: run make servers ONLY=proxy_limits")
	}
	for limiters, flag := range map[int]string{1: "l0=5/1h", 4: "l0=5/1h,l1=5/1h,l2=5/1h,l3=5/1h"} {
		p := startLimiters(t, 1, "--memory=256MiB", "--rate-limits="+flag)[0]
		p.want("allowed", "allow", "l0", "first", "--cost=5")
		conn, err := net.Dial("unix", p.proxySocket())
		if err != nil {
			t.Fatal(err)
		}
		conn.SetDeadline(time.Now().Add(5 * time.Minute))

		const requests = 10 << 18
		var sender sync.WaitGroup
		sender.Go(func() {
			out := bufio.NewWriter(conn)
			for i := range requests {
				fmt.Fprintf(out, "HEAD /v1/allow/l%d/User HTTP/1.1\r\nUser: %d\r\n\r\n", i%limiters, i)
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

		peak := p.peakMemory() >> 20
		t.Logf("%d limiters: statuses %v, peak %d MiB", limiters, statuses, peak)
		if peak >= 256 || statuses[200]+statuses[503] != requests || (statuses[503] > 0) != (limiters > 1) {
			t.Errorf("want less than 256 MiB, and status 503 only with several limiters")
		}
		if out, code := p.run("allow", "l0", "first"); code != 4 {
			t.Errorf("after the flood, the first tenant gets exit status %d, %q, want 4", code, out)
		}
		p.stop(os.Kill)
	}
}

// TestHeaderFlood fills all connections of --proxy-api with unfinished requests. Short headers take the most memory for their size.
func TestHeaderFlood(t *testing.T) {
	if os.Getenv("GRAPEVINE_FULL") == "" {
		t.Skip("opens thousands of connections: run make servers ONLY=proxy_limits")
	}
	request := []byte("GET /v1/allow/api/User HTTP/1.1\r\nUser: ann\r\n")
	for i := int64(0); len(request) < 60<<10; i++ {
		request = append(strconv.AppendInt(request, i, 36), ":\n"...)
	}
	for _, size := range []int{4000, len(request)} {
		p := startLimiters(t, 1, "--memory=256MiB", "--rate-limits=api=5/1h")[0]
		var conns []net.Conn
		for range 2048 {
			conn, err := net.Dial("unix", p.proxySocket())
			if err != nil {
				t.Fatal(err)
			}
			conn.SetDeadline(time.Now().Add(5 * time.Minute))
			conn.Write(request[:size]) // a failure shows in the response
			conns = append(conns, conn)
			if peak := p.peakMemory() >> 20; peak >= 256 {
				t.Fatalf("%d connections with %d bytes take %d MiB, want less than 256", len(conns), size, peak)
			}
		}

		for _, conn := range conns {
			io.WriteString(conn, "x:\n\n")
		}
		for _, conn := range conns {
			status, _ := readHTTPHead(bufio.NewReader(conn))
			if status != 200 && status != 429 && status != 0 { // large requests take turns, and may time out
				t.Fatalf("a request of %d bytes has status %d, want a decision or no response", size, status)
			}
			conn.Close()
		}
		peak := p.peakMemory() >> 20
		t.Logf("requests of %d bytes: peak %d MiB", size, peak)
		if peak >= 256 {
			t.Error("want less than 256 MiB")
		}
		p.want("allowed", "allow", "api", "bob")
		p.stop(os.Kill)
	}
}

// tokenBucket is the usual script for Redis. It returns what a decision of gossipd has.
const tokenBucket = `
local limit, period = tonumber(ARGV[1]), tonumber(ARGV[2])
local time = redis.call('TIME')
local now = time[1] * 1000 + time[2] / 1000
local bucket = redis.call('HMGET', KEYS[1], 'tokens', 'at')
local tokens = math.min(limit, (tonumber(bucket[1]) or limit) + (now - (tonumber(bucket[2]) or now)) * limit / period)
if tokens < 1 then return {0, 0, math.ceil((1 - tokens) * period / limit)} end
redis.call('HSET', KEYS[1], 'tokens', tokens - 1, 'at', now)
redis.call('PEXPIRE', KEYS[1], period)
return {1, math.floor(tokens - 1), math.ceil((limit - tokens + 1) * period / limit)}`

// A contender is one way to decide requests.
type contender struct {
	name, network string
	addresses     []string
	pids          []int // of the servers
	request       func(tenant string) string
	isAdmitted    func(*bufio.Reader) bool // reads a response
}

// TestCostOfDecisions measures three daemons and one Redis with 1,000 tenants. The CPU time is that of all servers and
// the client, and includes the reports between the daemons. Both clients are handwritten and equally minimal. Redis's
// PING shows what a round trip alone costs. The contenders take turns, and each row is the median of five rounds.
func TestCostOfDecisions(t *testing.T) {
	if os.Getenv("GRAPEVINE_FULL") == "" {
		t.Skip("is a benchmark that requires Redis: set GRAPEVINE_FULL=1")
	}
	contenders := append(redisContenders(t), daemonContenders(t)...)
	for _, conns := range []int{1, 24} {
		rounds := make([][]cost, len(contenders))
		for range 5 {
			for i, c := range contenders {
				rounds[i] = append(rounds[i], c.measure(t, conns))
			}
		}

		t.Logf("%2d connections, µs:        median      99%%  servers   client    total  of Redis on TCP", conns)
		var redis float64
		for i, c := range contenders {
			slices.SortFunc(rounds[i], func(a, b cost) int { return int(1000 * (a.servers + a.client - b.servers - b.client)) })
			m := rounds[i][2]
			if i == 0 {
				redis = m.servers + m.client
			}
			t.Logf("%-24s %8.1f %8.1f %8.1f %8.1f %8.1f %5.0f%%", c.name, m.median, m.tail, m.servers, m.client,
				m.servers+m.client, 100*(m.servers+m.client)/redis)
		}
	}
}

func redisContenders(t *testing.T) []contender {
	dir, port := testenv.SocketDir(t), freePort(t)
	socket := filepath.Join(dir, "redis")
	redis := exec.CommandContext(t.Context(), "redis-server", "--bind", "127.0.0.1", "--port", port, "--unixsocket", socket,
		"--save", "", "--dir", dir)
	startServer(t, redis, "unix", socket)
	encode := func(args ...string) string {
		text := fmt.Sprintf("*%d\r\n", len(args))
		for _, arg := range args {
			text += fmt.Sprintf("$%d\r\n%s\r\n", len(arg), arg)
		}
		return text
	}

	conn, err := net.Dial("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	io.WriteString(conn, encode("SCRIPT", "LOAD", tokenBucket))
	var hash string
	if _, err := fmt.Fscanf(conn, "$40\r\n%s", &hash); err != nil {
		t.Fatal(err)
	}

	request := func(tenant string) string { return encode("EVALSHA", hash, "1", "api:"+tenant, "100000", "3600000") }
	hasLines := func(want ...string) func(*bufio.Reader) bool {
		return func(in *bufio.Reader) bool {
			return !slices.ContainsFunc(want, func(prefix string) bool {
				line, _ := in.ReadSlice('\n')
				return !bytes.HasPrefix(line, []byte(prefix))
			})
		}
	}
	pids, tcp := []int{redis.Process.Pid}, []string{"127.0.0.1:" + port}
	return []contender{
		{"Redis, TCP", "tcp", tcp, pids, request, hasLines("*3", ":1", ":", ":")},
		{"Redis, Unix socket", "unix", []string{socket}, pids, request, hasLines("*3", ":1", ":", ":")},
		{"Redis PING, Unix socket", "unix", []string{socket}, pids, func(string) string { return encode("PING") }, hasLines("+PONG")},
	}
}

func daemonContenders(t *testing.T) []contender {
	var pids []int
	var proxy, control []string
	for _, p := range startLimiters(t, 3, "--rate-limits=api=100000/1h") {
		pids = append(pids, p.cmd.Process.Pid)
		proxy = append(proxy, p.proxySocket())
		control = append(control, strings.TrimPrefix(p.api, "--api=unix:"))
	}
	isAdmitted := func(in *bufio.Reader) bool {
		status, length := readHTTPHead(in)
		_, err := in.Discard(length)
		return status == 200 && err == nil
	}
	request := func(tenant string) string {
		return "GET /v1/allow/api/User HTTP/1.1\r\nHost: localhost\r\nUser: " + tenant + "\r\n\r\n"
	}
	return []contender{
		{"gossipd --proxy-api", "unix", proxy, pids, request, isAdmitted},
		{"the same, on one daemon", "unix", proxy[:1], pids, request, isAdmitted},
		{"gossipd --api", "unix", control, pids, func(tenant string) string {
			return "POST /v1/allow?limiter=api&tenant=" + tenant + " HTTP/1.1\r\nHost: localhost\r\n\r\n"
		}, isAdmitted},
	}
}

// readHTTPHead reads the headers of a response, and returns its status and the length of its body. The status is 0 after
// an error.
func readHTTPHead(in *bufio.Reader) (status, length int) {
	for {
		line, err := in.ReadSlice('\n')
		if err != nil {
			return 0, 0
		}
		if len(line) == 2 {
			return status, length
		}
		if rest, ok := bytes.CutPrefix(line, []byte("HTTP/1.1 ")); ok {
			status, _ = strconv.Atoi(string(rest[:3]))
		} else if rest, ok := bytes.CutPrefix(line, []byte("Content-Length: ")); ok {
			length, _ = strconv.Atoi(string(bytes.TrimSpace(rest)))
		}
	}
}

// A cost has the latency and the CPU time of one decision, in microseconds.
type cost struct{ median, tail, servers, client float64 }

// measure sends requests on the given number of connections, each after the previous response on its connection.
func (c contender) measure(t *testing.T, conns int) cost {
	const total = 48_000
	requests := make([][]byte, 1000)
	for i := range requests {
		requests[i] = []byte(c.request(fmt.Sprint("tenant-", i)))
	}
	latencies := make([]time.Duration, total)
	servers, client := cpuTime(c.pids...), cpuTime(os.Getpid())

	var wg sync.WaitGroup
	for first := range conns {
		conn, err := net.Dial(c.network, c.addresses[first%len(c.addresses)])
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(5 * time.Minute))
		wg.Go(func() {
			in := bufio.NewReader(conn)
			for i := first; i < total; i += conns {
				start := time.Now()
				conn.Write(requests[i%len(requests)]) // if this fails, so does the read
				if !c.isAdmitted(in) {
					t.Errorf("%s does not admit request %d", c.name, i)
					return
				}
				latencies[i] = time.Since(start)
			}
		})
	}
	wg.Wait()

	servers, client = cpuTime(c.pids...)-servers, cpuTime(os.Getpid())-client
	slices.Sort(latencies)
	micros := func(d time.Duration) float64 { return float64(d) / 1000 }
	return cost{micros(latencies[total/2]), micros(latencies[total*99/100]), micros(servers) / total, micros(client) / total}
}

// cpuTime returns the time for which the threads of the given processes have run.
func cpuTime(pids ...int) (sum time.Duration) {
	for _, pid := range pids {
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		fields := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
		for _, field := range fields[11:13] { // utime and stime; see proc_pid_stat(5)
			ticks, _ := strconv.Atoi(field)
			sum += time.Duration(ticks) * 10 * time.Millisecond
		}
	}
	return sum
}
