package gossip

import (
	"go/constant"
	"go/token"
	"go/types"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// TestCeilingsInGuide compares the tables in docs/limits.md with the code. Most of the figures are unexported, so it
// reads their definitions from the source files.
func TestCeilingsInGuide(t *testing.T) {
	// Each definition is a file, and the text that precedes a constant expression in it.
	definitions := map[string][2]string{
		"`Limits.Bytes`":                {"../internal/core/config.go", "DefaultBytes ="},
		"`Limits.Infos`":                {"config.go", "&l.Infos,"},
		"`Limits.Key`":                  {"config.go", "&l.Key,"},
		"`Limits.Value`":                {"config.go", "&l.Value,"},
		"`Limits.Commands`":             {"config.go", "&l.Commands,"},
		"`Limits.CommandBytes`":         {"config.go", "defaultCommandBytes int64 ="},
		"`WatchOptions.Buffer`":         {"watch.go", "opts.Buffer ="},
		"Entries listed":                {"bulk.go", "maxRefusedEntries ="},
		"Prefixes that":                 {"usage.go", "maxPrefixes ="},
		"`gossip.MaxName`":              {"names.go", "MaxName ="},
		"`gossip.MaxMeta`":              {"descriptors.go", "MaxMeta ="},
		"`MaxDialOnlyPeers`":            {"config.go", "DefaultMaxDialOnlyPeers ="},
		"`calls.Options.MaxSize`":       {"../internal/wire/call.go", "MaxCallPayload ="},
		"`calls.Options.MaxConcurrent`": {"calls/server.go", "defaultMaxConcurrent ="},
		"`calls.MaxPending`":            {"calls/endpoint.go", "MaxPending ="},
		"Members that call":             {"../internal/node/hook/ports.go", "MaxConns ="},
		"Call connections":              {"../internal/node/callport/relay.go", "maxRelayed ="},
		"Methods with":                  {"calls/stats.go", "maxMethods ="},
		"`events.MaxTopics`":            {"events/options.go", "MaxTopics ="},
		"`events.MaxTopicName`":         {"events/options.go", "MaxTopicName ="},
		"`events.MaxPayload`":           {"events/options.go", "MaxPayload ="},
		"`events.MaxSenders`":           {"events/options.go", "MaxSenders ="},
		"Tenants that":                  {"ratelimit/table.go", "maxTenants ="},
		"Tenants with":                  {"ratelimit/table.go", "maxTenantLimits ="},
		"Reports of":                    {"ratelimit/exchange.go", "maxBudget ="},
		"Broadcasts per second":         {"memberlist/outbox.go", "eventCapacity ="},
		"Messages that wait":            {"memberlist/queue.go", "maxBacklog ="},
	}
	find := func(file, pattern string) []string {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		match := regexp.MustCompile(pattern).FindStringSubmatch(string(text))
		if match == nil {
			t.Fatalf("nothing in %s matches %s", file, pattern)
		}
		return match
	}
	units := map[string]int64{"": 1, "bytes": 1, "kB": 1000, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30}
	for row, at := range definitions {
		cell := find("../docs/limits.md", `\n\| `+regexp.QuoteMeta(row)+`[^|]*\| ([\d,]+) (\w*)`)
		got, _ := strconv.ParseInt(strings.ReplaceAll(cell[1], ",", ""), 10, 64)
		expr := find(at[0], strings.ReplaceAll(regexp.QuoteMeta(at[1]), " ", " +")+` (\d[\d_ <*]*)`)[1]
		value, err := types.Eval(token.NewFileSet(), nil, token.NoPos, expr)
		if err != nil {
			t.Fatal(err)
		}
		if want, _ := constant.Int64Val(value.Value); got*units[cell[2]] != want {
			t.Errorf("the reference gives %s as %s %s, but %s has %d", row, cell[1], cell[2], at[0], want)
		}
	}
}
