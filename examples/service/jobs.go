package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossip/events"
)

var (
	work = calls.NewMethod("work", gossip.JSON[string](), gossip.JSON[bool](), nil)
	done = events.NewTopic("done", gossip.JSON[string](), nil)
)

// register adds the handlers for HTTP requests and for calls of other members, and logs the jobs that any member does.
func register(node *grapevine.Node) error {
	jobs, err := counter.New(node.Gossip, "jobs")
	if err != nil {
		return err
	}
	finished, err := done.Subscribe(context.Background(), node, nil)
	if err != nil {
		return err
	}
	go func() { // ends when the node stops
		for e := range finished {
			if job, err := e.Value(); err != nil {
				slog.Warn("missed some jobs", "err", err)
			} else {
				slog.Info("job done", "job", job)
			}
		}
	}()
	http.HandleFunc("GET /jobs", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, jobs.Value()) })
	http.HandleFunc("POST /jobs/{job}", func(w http.ResponseWriter, r *http.Request) {
		if err := dispatch(r.Context(), node, r.PathValue("job")); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	return work.Handle(node, func(ctx context.Context, _ calls.Caller, job string) (bool, error) {
		jobs.Add(1)
		return true, done.Publish(ctx, node, job)
	})
}

// dispatch has one member do the job. It tries another member only if the job has certainly not run.
func dispatch(ctx context.Context, node *grapevine.Node, job string) error {
	err := errors.New("all members are starting or draining")
	members := node.Members()
	for _, i := range rand.Perm(len(members)) {
		if members[i].Draining {
			continue
		}
		if _, err = work.Call(ctx, node, members[i].NodeID, job); calls.MayHaveRun(err) {
			break
		}
	}
	return err
}
