package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
)

var (
	releasedBinary = flag.String("released", "", "`path` of a released gossipd that TestReleased runs instead of this one")
	updateGolden   = flag.Bool("update", false, "write the facts of -released to the golden file of TestReleased")
)

// goldenFile has a line for each step of TestReleased, followed by an indented line for each fact.
const goldenFile = "testdata/released.golden"

// withdrawnFacts has, for each step, the facts of the released gossipd whose removal the changelog lists. The golden file omits them.
var withdrawnFacts = map[string][]string{
	"a: GET /metrics": {`label grapevine_tombstone_retention_seconds prefix=""`},
}

// upgradedCommands has the current form of each command of the release for which the changelog gives an upgrade step.
var upgradedCommands = map[string]string{
	"put config:raw -": "put config:raw --file -",
	"put large -":      "put large --file -",
}

// TestReleased pins what scripts rely on in the release that docs/upgrading.md promises to support: exit codes, HTTP status
// codes, media types, JSON fields, metrics and flag names. Each step yields a set of facts, and the golden file lists those
// of the release. Additional facts are allowed and messages are not compared, so the file never has to change for a
// compatible gossipd. To record another release or new steps, build the released commit and run
//
//	go test -run='^TestReleased$' -released=PATH -update
func TestReleased(t *testing.T) {
	skipIfShort(t)
	testenv.NeedUnix(t, "SIGHUP, whose effect the transcript records")
	t.Parallel()
	if *updateGolden && *releasedBinary == "" {
		t.Fatal("-update requires -released: the golden file describes the released commit")
	}
	r := &recorder{t: t, facts: make(map[string][]string)}
	addrs := freeAddrs(t)
	store := "--store=" + filepath.Join(t.TempDir(), "store")
	a := r.start("a", "--listen="+addrs[0], store, "--keep=config:", "--max-value=1KiB")
	r.command(a, "", "check --wait=30s")
	r.command(a, "", "check --safe --wait=30s") // the status must not change during the next steps
	r.keyCommands(a)
	r.requests(a)

	b := r.start("b", "--listen="+addrs[1], "--seeds="+addrs[0], "--max-value=1KiB")
	r.command(b, "", "check --wait=30s")
	b.follow("members", "--watch")("joined a")
	a.follow("members", "--watch")("joined b")
	r.command(b, "", "explain config:color --json")
	r.command(a, "", "members --json")
	r.eventsAndJoins(a, addrs[1])
	r.metadataAndSafety(a)
	r.command(a, "", "forget b")
	r.command(a, "", "bar b stolen")
	r.ended(b, "barred")
	r.command(a, "", "unbar b")
	r.command(a, "", "unbar b")

	// This node never catches up, because its only seed accepts connections and does not answer.
	silent, err := net.Listen("tcp", hosts[2]+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	alone := r.start("alone", "--listen="+hosts[2]+":0", "--seeds="+silent.Addr().String())
	for _, args := range []string{"check", "check --json", "export", "delete color", "delete --all", "put color red"} {
		r.command(alone, "", args)
	}
	for _, request := range []string{
		"GET /live", "GET /ready", "DELETE /v1/info?key=size", "DELETE /v1/infos?all=true",
		"PUT /v1/backup?undelete=true",
	} {
		r.request(alone, request, "")
	}
	alone.cmd.Process.Signal(syscall.SIGTERM)
	r.ended(alone, "SIGTERM")

	full := r.start("full", "--listen="+hosts[2]+":0", "--max-keys=1")
	full.want("ready", "check", "--wait=30s")
	full.run("put", "first", "v") // takes the only slot, unless the node's descriptor has it
	r.command(full, "", "put color red")
	r.request(full, "PUT /v1/info?key=color", "red")
	r.request(full, "PUT /v1/default?key=color", "red")
	r.command(full, "", "leave")
	r.ended(full, "leave")

	a.cmd.Process.Signal(syscall.SIGHUP)
	r.ended(a, "SIGHUP")
	for _, args := range []string{
		"get color", "check", "nonsense", "run", "run --nonsense", "run --cluster=test --max-keys=-1",
		"run --cluster=test --keep=config:", "run --cluster=test --check", "--version",
	} {
		r.command(a, "", args)
	}
	for name := range strings.FieldsSeq(`run get list watch explain members status check put delete export import
		event join leave forget bar unbar meta hold bootstrap`) {
		r.command(a, "", name+" --help")
	}

	if *updateGolden {
		r.writeGolden()
	}
	r.compare(readGolden(t))
}

// eventsAndJoins records the commands and routes for events and joins. peer is the address of a member.
func (r *recorder) eventsAndJoins(p *process, peer string) {
	for _, args := range []string{
		"event deploy v1", "event deploy v2 --replicas=1", "event no:colons x", "event", "join",
	} {
		r.command(p, "", args)
	}
	for _, request := range []string{
		"POST /v1/event?topic=deploy", "POST /v1/event?topic=", "GET /v1/watch-events?topic=deploy&replay=true",
		"GET /v1/watch-events?topic=deploy&from=nonsense", "PUT /v1/info?key=r&replicas=1", "POST /v1/join",
	} {
		r.request(p, request, "v")
	}
	resp, _ := p.fetch("POST /v1/join?address="+peer, "")
	r.record(p, "POST /v1/join?address=PEER", fmt.Sprint("status ", resp.StatusCode)) // the address differs between runs
}

// metadataAndSafety records the commands and routes for metadata, holds and the safe check.
func (r *recorder) metadataAndSafety(p *process) {
	for _, args := range []string{"check --safe", "bootstrap", "meta", "hold"} {
		r.command(p, "", args)
	}
	for _, request := range []string{
		"GET /safe", "POST /v1/bootstrap", "PUT /v1/meta", "GET /v1/meta", "GET /v1/meta?node=nobody", "PUT /v1/hold?key=",
	} {
		r.request(p, request, "v")
	}
	r.request(p, "POST /v1/watch-events?topic=deploy", "nonsense")
}

func (r *recorder) keyCommands(p *process) {
	for _, args := range []string{
		"put config:color red --stored", "put config:size 1 --ttl=1h", "put other x --stored", "put node:1 x", "put",
		"get config:color", "get config:color --json", "get config:size --json", "get missing",
		"explain config:color --json", "explain missing", "list config: --json", "list --keys-only",
		"list --keys-only --json", "status --json", "check --json", "export", "export node:",
		"put --default config:color blue", "get config:color", "put --default config:new x --stored",
		"put --default config:new y --stored", "get config:new", "put --default config:ttl x --ttl=1h",
		"delete config:new --stored", "delete config:new", "put --default config:new x",
		"put job:1 x", "put job:2 x", "delete --prefix job:", "delete --prefix config:none --stored", "delete",
		"forget nobody",
	} {
		r.command(p, "", args)
	}
	r.command(p, "\xff\x00", "put config:raw -")
	r.command(p, "", "get config:raw")
	r.command(p, "", "export config:raw")
	r.command(p, strings.Repeat("x", 2000), "put large -")
	r.command(p, `{"key":"imported","text":"x"}`+"\n"+`{"infos":1}`, "import")
	r.command(p, `{"key":"imported","text":"x"}`+"\n"+`{"infos":1}`, "import --overwrite")
	r.command(p, "nonsense", "import")
}

func (r *recorder) requests(p *process) {
	for _, request := range []string{
		"PUT /v1/info?key=k", "PUT /v1/info?key=config:k&stored=30s", "PUT /v1/info?key=k&stored=30s",
		"PUT /v1/info?key=k&stored=soon", "PUT /v1/info?key=k&ttl=soon", "PUT /v1/info?key=k&ttl=-1s",
		"PUT /v1/info?key=", "PUT /v1/info?key=node:1", "PUT /v1/info?key=network-uptime",
		"GET /v1/info?key=k", "GET /v1/info?key=missing", "GET /v1/info?key=%", "GET /v1/explain?key=k",
		"GET /v1/explain?key=missing", "GET /v1/infos?prefix=k", "GET /v1/keys?prefix=config:",
		"GET /v1/backup?prefix=k", "GET /v1/backup?prefix=node:", "GET /v1/watch?prefix=k", "GET /v1/watch-members",
		"GET /v1/members", "GET /v1/status", "GET /v1/status?wait=soon",
		"PUT /v1/default?key=d", "PUT /v1/default?key=d&ttl=1h", "DELETE /v1/info?key=d", "DELETE /v1/info?key=d",
		"PUT /v1/default?key=d", "DELETE /v1/info?key=config:k&stored=30s", "PUT /v1/info?key=config:job:1",
		"DELETE /v1/infos?prefix=config:job:&stored=30s", "DELETE /v1/infos?prefix=k", "DELETE /v1/infos",
		"PUT /v1/backup", "PUT /v1/bar?node=x", "DELETE /v1/bar?node=x", "DELETE /v1/bar?node=y", "PUT /v1/bar",
		"POST /v1/forget?node=nobody", "GET /v1/nonsense", "POST /v1/info", "GET /live", "GET /ready", "GET /metrics",
	} {
		r.request(p, request, "v")
	}
	r.request(p, "PUT /v1/info?key=large", strings.Repeat("x", 2000))
	r.request(p, "PUT /v1/backup", `{"key":"old","text":"x","written":"2020-01-01T00:00:00Z"}
{"key":"config:color","text":"x","written":"2020-01-01T00:00:00Z"}
{"key":"d","text":"x","written":"2020-01-01T00:00:00Z"}
{"key":"expired","text":"x","written":"2020-01-01T00:00:00Z","expires":"2020-01-02T00:00:00Z"}
{"infos":4}`)
}

// A recorder runs the steps of TestReleased and collects their facts.
type recorder struct {
	t     *testing.T
	steps []string            // in order
	facts map[string][]string // by step
}

func (r *recorder) record(p *process, step string, facts ...string) {
	step = fmt.Sprintf("%s: %s", p.name, step)
	for r.facts[step] != nil {
		step += " (again)"
	}
	slices.Sort(facts)
	r.steps, r.facts[step] = append(r.steps, step), slices.Compact(facts)
}

func (r *recorder) start(name string, args ...string) *process {
	p := newProcess(r.t, name, append(args, "--cluster=test", "--name="+name)...)
	p.binary = *releasedBinary
	p.start()
	return p
}

func (r *recorder) ended(p *process, why string) {
	p.cmd.Wait()
	r.record(p, "ends after "+why, fmt.Sprint("exit ", p.cmd.ProcessState.ExitCode()))
}

var flagName = regexp.MustCompile(`(?m)^ {2,}(?:-\w, )?(--[a-z-]+)`)

// command records the exit code of a command, and its standard output if that is meant for programs.
func (r *recorder) command(p *process, stdin, args string) {
	run := args
	if upgraded, ok := upgradedCommands[args]; ok && p.binary == "" {
		run = upgraded
	}
	cmd := command(r.t, append(strings.Fields(run), p.api)...)
	if p.binary != "" {
		cmd.Path = p.binary
	}
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.Output()
	if _, exited := err.(*exec.ExitError); err != nil && !exited {
		r.t.Fatal(err)
	}
	facts := []string{fmt.Sprint("exit ", cmd.ProcessState.ExitCode())}
	switch name, _, _ := strings.Cut(args, " "); {
	case strings.HasSuffix(args, "--help"):
		for _, m := range flagName.FindAllSubmatch(out, -1) {
			facts = append(facts, "flag "+string(m[1]))
		}
	case strings.HasSuffix(args, "--json"), name == "export":
		facts = append(facts, jsonFacts(string(out))...)
	case name == "get", name == "list", name == "put", name == "delete":
		facts = append(facts, fmt.Sprintf("stdout %q", out))
	}
	r.record(p, "gossipd "+args, facts...)
}

// request records the response to "METHOD PATH".
func (r *recorder) request(p *process, request, body string) {
	resp, text := p.fetch(request, body)
	media, _, _ := strings.Cut(resp.Header.Get("Content-Type"), ";")
	facts := []string{fmt.Sprint("status ", resp.StatusCode), "type " + media}
	if strings.HasSuffix(media, "json") {
		facts = append(facts, jsonFacts(text)...)
	} else if request == "GET /metrics" {
		facts = append(facts, metricFacts(text)...)
	}
	r.record(p, request, facts...)
}

// jsonFacts describes each leaf of a sequence of JSON values by its path and value. It reduces timestamps,
// messages and values that differ between runs to their type.
func jsonFacts(text string) (facts []string) {
	var walk func(path, field string, v any)
	walk = func(path, field string, v any) {
		// These figures depend on timing and on the size of the node's own entries.
		if strings.Contains(path, ".usage.") || strings.Contains(path, ".lag.") {
			facts = append(facts, fmt.Sprintf("json %s is a %T", path, v))
			return
		}
		switch v := v.(type) {
		case map[string]any:
			facts = append(facts, "json "+path+" is an object")
			for name, v := range v {
				walk(path+"."+name, name, v)
			}
		case []any:
			facts = append(facts, "json "+path+" is an array")
			if field == "failures" { // its length depends on timing
				return
			}
			for i, v := range v {
				walk(fmt.Sprintf("%s[%d]", path, i), field, v)
			}
		case string:
			if _, err := time.Parse(time.RFC3339Nano, v); err == nil {
				facts = append(facts, "json "+path+" is a time")
			} else if slices.Contains([]string{"error", "reason", "safe_reason", "version", "address", "peer", "links", "revision"}, field) ||
				strings.Contains(path, ".verdict.") && field != "level" {
				facts = append(facts, "json "+path+" is a string")
			} else {
				facts = append(facts, fmt.Sprintf("json %s = %q", path, v))
			}
		default:
			if field == "partitioned" { // its value depends on timing
				facts = append(facts, fmt.Sprintf("json %s is a %T", path, v))
			} else {
				facts = append(facts, fmt.Sprintf("json %s = %v", path, v))
			}
		}
	}
	values := json.NewDecoder(strings.NewReader(text))
	values.UseNumber()
	for i := 0; values.More(); i++ {
		var v any
		if err := values.Decode(&v); err != nil {
			return []string{"invalid JSON: " + err.Error()}
		}
		walk(fmt.Sprint("$", i), "", v)
	}
	return facts
}

var (
	metricType = regexp.MustCompile(`(?m)^# TYPE ((?:grapevine|gossipd)_\w+ \w+)$`)
	labeled    = regexp.MustCompile(`(?m)^((?:grapevine|gossipd)_\w+)\{(.*)\} `)
	label      = regexp.MustCompile(`(\w+)="[^"]*"`)
)

// metricFacts lists the type and the labels of each metric.
func metricFacts(text string) (facts []string) {
	for _, m := range metricType.FindAllStringSubmatch(text, -1) {
		facts = append(facts, "metric "+m[1])
	}
	for _, m := range labeled.FindAllStringSubmatch(text, -1) {
		for _, l := range label.FindAllStringSubmatch(m[2], -1) {
			if m[1] == "gossipd_build_info" {
				l[0] = l[1] // ignore the value, which differs between builds
			}
			facts = append(facts, "label "+m[1]+" "+l[0])
		}
	}
	return facts
}

// compare reports each fact in golden that its step did not yield.
func (r *recorder) compare(golden map[string][]string) {
	for _, step := range slices.Sorted(maps.Keys(golden)) {
		for _, fact := range golden[step] {
			if !slices.Contains(r.facts[step], fact) {
				r.t.Errorf("%s\nwant %s\ngot  %s", step, fact, strings.Join(r.facts[step], "\n     "))
			}
		}
	}
	for _, step := range r.steps {
		if len(golden[step])+len(withdrawnFacts[step]) == 0 {
			r.t.Errorf("%s lacks the step %q: record it with -released and -update", goldenFile, step)
		}
	}
}

// readGolden returns the facts in the golden file, by step.
func readGolden(t *testing.T) map[string][]string {
	text, err := os.ReadFile(goldenFile)
	if err != nil {
		t.Fatal(err)
	}
	golden, step := make(map[string][]string), ""
	for line := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n") {
		if fact, isFact := strings.CutPrefix(line, "\t"); isFact {
			golden[step] = append(golden[step], fact)
		} else {
			step = line
		}
	}
	return golden
}

// writeGolden replaces the golden file with the recorded facts.
func (r *recorder) writeGolden() {
	var text strings.Builder
	for _, step := range slices.Sorted(maps.Keys(r.facts)) {
		fmt.Fprintln(&text, step)
		for _, fact := range r.facts[step] {
			if !slices.Contains(withdrawnFacts[step], fact) {
				fmt.Fprintf(&text, "\t%s\n", fact)
			}
		}
	}
	if err := os.WriteFile(goldenFile, []byte(text.String()), 0o666); err != nil {
		r.t.Fatal(err)
	}
}
