package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/measure"
)

func TestSimulate(t *testing.T) {
	var out, errOut bytes.Buffer
	file := filepath.Join(t.TempDir(), "events")
	o, err := parse(strings.Fields("-nodes 5 -updates 3 -seed 9 -json -events "+file), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	if err := run(o, &out, &errOut, false); err != nil {
		t.Fatal(err)
	}
	if errOut.Len() > 0 {
		t.Errorf("a progress bar without a terminal: %q", errOut.String())
	}
	var got measure.Result
	if err := json.Unmarshal(out.Bytes(), &got); err != nil {
		t.Fatalf("%q: %v", out.String(), err)
	}
	if got.Nodes != 5 || got.Seed != 9 || got.CopiesMean < 1 || got.Undelivered > 0 {
		t.Errorf("simulate reports %+v", got)
	}
	log, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	lines := bytes.Split(bytes.TrimSuffix(log, []byte("\n")), []byte("\n"))
	for _, line := range lines {
		if !json.Valid(line) {
			t.Fatalf("event %q is not valid JSON", line)
		}
	}
	if len(lines) < 1000 {
		t.Errorf("%d events, want more", len(lines))
	}
}

// TestTextOutputAndProgress checks that the text output has one line per result, and that a terminal gets a
// progress bar.
func TestTextOutputAndProgress(t *testing.T) {
	var screen bytes.Buffer // Receives both stdout and stderr.
	o, err := parse(strings.Fields("-nodes 3 -updates 1 -trials 2"), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	if err := run(o, &screen, &screen, true); err != nil {
		t.Fatal(err)
	}
	end := strings.LastIndex(screen.String(), "\r\x1b[K")
	bar, out := screen.String()[:end], screen.String()[end:]
	if got, want := strings.Count(out, "\n"), reflect.TypeFor[measure.Result]().NumField(); got != want {
		t.Errorf("%d lines, want %d:\n%s", got, want, out)
	}
	if !strings.HasPrefix(out, "\r\x1b[Knodes ") || !strings.Contains(out, "last_mean ") {
		t.Errorf("no last_mean, or no nodes where the bar was, in\n%q", out)
	}
	for _, want := range []string{
		"[....................] trial 1 of 2: cold start", "[########............] trial 1 of 2: arrive",
		"[##########..........] trial 2 of 2: cold start", "[##################..] trial 2 of 2: arrive",
	} {
		if !strings.Contains(bar, want) {
			t.Errorf("the terminal saw %q, want %q in it", bar, want)
		}
	}
}

// TestPictures checks that -svg and -html do not affect the results, and that the SVG shows the last trial.
func TestPictures(t *testing.T) {
	dir := t.TempDir()
	figures := func(args string) measure.Result {
		o, err := parse(strings.Fields("-nodes 6 -updates 2 -seed 7 -trials 2 -json "+args), io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		if err := run(o, &out, io.Discard, false); err != nil {
			t.Fatal(err)
		}
		var r measure.Result
		if err := json.Unmarshal(out.Bytes(), &r); err != nil {
			t.Fatal(err)
		}
		r.WallMS, r.HeapMB = 0, 0
		return r
	}
	svg, html := filepath.Join(dir, "o.svg"), filepath.Join(dir, "p.html")
	if got, want := figures("-svg "+svg+" -html "+html), figures(""); !reflect.DeepEqual(got, want) {
		t.Errorf("with pictures, the figures are %+v, want %+v", got, want)
	}
	for name, want := range map[string]string{svg: "seed 8, L = 10ms", html: "6 nodes, seed 7, L = 10ms"} {
		if b, err := os.ReadFile(name); err != nil || !strings.Contains(string(b), want) {
			t.Errorf("%s is %.500q, %v, want %q in it", name, b, err, want)
		}
	}
}

func TestSimulateFails(t *testing.T) {
	_, missing := os.Open("/nowhere/at/all") // the text depends on the operating system
	for _, test := range []struct{ args, want string }{
		{"-placed -cold", "placed: cannot be combined with cold"},
		{"-eager 3", "eager: 3, want 1 or 2"},
		{"-events /nowhere/at/all", errors.Unwrap(missing).Error()},
		{"-svg /nowhere/at/all -nodes 3 -cold", errors.Unwrap(missing).Error()},
		{"-html /nowhere/at/all -nodes 5", errors.Unwrap(missing).Error()},
		{"-html page.html -nodes 101", "cannot animate 101 nodes: a page supports 5 to 100"},
		{"-nodes 10 -kill 10", "kill: 10 of 10"},
	} {
		o, err := parse(strings.Fields(test.args), io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		if err := run(o, &out, io.Discard, false); err == nil || !strings.Contains(err.Error(), test.want) || out.Len() > 0 {
			t.Errorf("simulate %s = %v, want an error with %q and no figures", test.args, err, test.want)
		}
	}
}

// TestRefusedKeepsFiles checks that invalid options leave existing output files untouched.
func TestRefusedKeepsFiles(t *testing.T) {
	events, html := filepath.Join(t.TempDir(), "events"), filepath.Join(t.TempDir(), "html")
	for _, name := range []string{events, html} {
		if err := os.WriteFile(name, []byte("old"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, args := range []string{"-nodes 5 -trials 2", "-nodes 5 -eager 3", "-nodes 101"} {
		o, err := parse(strings.Fields(args+" -events "+events+" -html "+html), io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		if err := run(o, io.Discard, io.Discard, false); err == nil {
			t.Errorf("simulate %s = nil, want an error", args)
		}
		for _, name := range []string{events, html} {
			if b, err := os.ReadFile(name); err != nil || string(b) != "old" {
				t.Errorf("after simulate %s, %s is %.20q, %v, want it unchanged", args, filepath.Base(name), b, err)
			}
		}
	}
}

func TestParse(t *testing.T) {
	all := "-nodes 1 -seed 2 -updates 3 -latency 4ms -jitter 0.5 -loss 0.6 -datagram -kill 7 -silent -churn 0.8 -partition 9s -zones 10" +
		" -skew 11s -rate 12 -virtual 13s -cold -dial 14 -join 15 -restart -sponsor dead -placed -eager 16 -maxpeers 17 -trials 18 -json -events f -svg s -html h"
	want := options{json: true, events: "f", svg: "s", html: "h", Options: measure.Options{
		Nodes: 1, Seed: 2, Updates: 3, Latency: 4 * time.Millisecond, Jitter: 0.5, Loss: 0.6, Datagram: true, Kill: 7, Silent: true, Churn: 0.8,
		Partition: 9 * time.Second, Zones: 10, Skew: 11 * time.Second, Rate: 12, Virtual: 13 * time.Second, Cold: true, Dial: 14, Join: 15,
		Restart: true, Sponsor: "dead", Placed: true, Eager: 16, MaxPeers: 17, Trials: 18,
	}}
	got, err := parse(strings.Fields(all), io.Discard)
	if g, w := toJSON(t, got), toJSON(t, want); err != nil || g != w {
		t.Errorf("parse(%q) = %s, %v, want %s", all, g, err, w)
	}
	for _, args := range []string{"-nodes x", "-nosuch", "more"} {
		if _, err := parse(strings.Fields(args), io.Discard); err == nil {
			t.Errorf("parse(%q) = nil, want an error", args)
		}
	}
}

func toJSON(t *testing.T, o options) string {
	t.Helper()
	b, err := json.Marshal(struct {
		measure.Options
		JSON      bool
		EventFile string
		SVG, HTML string
		Progress  *int // Shadows a func field, which JSON cannot encode.
		Done      *int
	}{Options: o.Options, JSON: o.json, EventFile: o.events, SVG: o.svg, HTML: o.html})
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
