package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"strings"
	"testing"
	"time"
)

// stopAt is a buffer that calls stop once text has been written to it.
type stopAt struct {
	bytes.Buffer
	text string
	stop func()
}

func (w *stopAt) Write(b []byte) (int, error) {
	n, err := w.Buffer.Write(b)
	if strings.Contains(w.String(), w.text) {
		w.stop()
	}
	return n, err
}

func TestCluster(t *testing.T) {
	for _, test := range []struct {
		name        string
		nodes, kill int
		grpc        bool
	}{
		{name: "one", nodes: 1},
		{name: "five with gRPC, one killed", nodes: 5, kill: 1, grpc: true},
		{name: "seven, two killed", nodes: 7, kill: 2},
	} {
		t.Run(test.name, func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			progress := &stopAt{text: "running until interrupted", stop: stop}
			var out bytes.Buffer
			o := options{nodes: test.nodes, kill: test.kill, grpc: test.grpc, json: true, stableFor: time.Millisecond}
			if err := run(ctx, o, &out, progress); err != nil {
				t.Fatalf("run(%+v) = %v\n%s", o, err, progress)
			}
			if !strings.Contains(progress.String(), "live page of node 1: http://127.0.0.1:") {
				t.Errorf("no link to the page:\n%s", progress)
			}
			var rep report
			if err := json.Unmarshal(lastLine(out.Bytes()), &rep); err != nil {
				t.Fatalf("last line of %q: %v", out.String(), err)
			}
			if !rep.Converged || !rep.Recovered || rep.Nodes != test.nodes || rep.Killed != test.kill {
				t.Errorf("run(%+v) reports %+v", o, rep)
			}
			if test.nodes > 1 && (rep.UpdateCopies < 1 || rep.UpdateHopsMax < 1 || rep.Links < test.nodes-1) {
				t.Errorf("run(%+v) reports %+v: want at least one copy per node, one hop, and enough links to connect all nodes", o, rep)
			}
		})
	}
}

// TestClusterFails checks that a cluster that is canceled before it converges returns an error and reports the
// failure in its JSON output.
func TestClusterFails(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	stop()
	var out bytes.Buffer
	if err := run(ctx, options{nodes: 3, json: true}, &out, io.Discard); err == nil {
		t.Error("run with a canceled context = nil, want an error")
	}
	var rep report
	if err := json.Unmarshal(lastLine(out.Bytes()), &rep); err != nil || rep.Converged || rep.Recovered {
		t.Errorf("run reports %s (%v), want neither converged nor recovered", out.String(), err)
	}
}

func lastLine(b []byte) []byte {
	b = bytes.TrimRight(b, "\n")
	return b[bytes.LastIndexByte(b, '\n')+1:]
}

func TestParse(t *testing.T) {
	for _, test := range []struct {
		args string
		want options // The zero value means that an error is expected.
	}{
		{args: "", want: options{nodes: 5}},
		{args: "-nodes 10 -for 20s -kill 2 -json", want: options{nodes: 10, kill: 2, runFor: 20 * time.Second, json: true}},
		{args: "-nodes 0"},
		{args: "-nodes 3 -kill 3"},
		{args: "-for -1s"},
		{args: "more"},
	} {
		got, err := parse(strings.Fields(test.args), io.Discard)
		got.stableFor = 0
		if ok := test.want != (options{}); ok != (err == nil) || ok && got != test.want {
			t.Errorf("parse(%q) = %+v, %v, want %+v", test.args, got, err, test.want)
		}
	}
}
