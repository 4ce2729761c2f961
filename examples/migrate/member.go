package main

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"time"
)

const (
	label       = "migrate"
	stopTimeout = 30 * time.Second

	// memberVariable is the environment variable that makes the program a member. It holds the settings as JSON.
	memberVariable = "MIGRATE_MEMBER"
)

// A stage is a version of the service, and also its metadata. The first two are values of GRAPEVINE_MODE.
type stage string

const (
	legacy stage = "memberlist"
	bridge stage = "bridge"
	native stage = "grapevine.Start"
)

type settings struct {
	Name  string
	Stage stage
	Port  int
	Seeds []string
	Key   []byte
}

// A service is a running member in any stage.
type service interface {
	broadcast(msg string) error
	members() map[string]string // the metadata by name
	legacy() []string
	stop() error
}

// An event is a line of a member's output.
type event struct {
	At             time.Time
	Received, Gone string

	// A member reports these fields together.
	Sent    string
	Members map[string]string
	Legacy  []string
}

func report(e event) {
	if e.At.IsZero() {
		e.At = time.Now()
	}
	if err := json.NewEncoder(os.Stdout).Encode(e); err != nil {
		log.Fatal(err)
	}
}

// runMember runs a member that broadcasts five messages per second, until standard input is closed.
func runMember(text string) error {
	var set settings
	if err := json.Unmarshal([]byte(text), &set); err != nil {
		return err
	}
	start := startListService
	if set.Stage == native {
		start = startNativeService
	}
	s, err := start(set)
	if err != nil {
		return err
	}
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		_, _ = io.Copy(io.Discard, os.Stdin)
	}()
	run := time.Now().UnixMilli() // a process ID would not do, because Windows soon reuses it
	for i := 1; ; i++ {
		e := event{At: time.Now(), Sent: fmt.Sprintf("%s/%d/%d", set.Name, run, i), Members: s.members(), Legacy: s.legacy()}
		if err := s.broadcast(e.Sent); err != nil {
			return err
		}
		report(e)
		select {
		case <-closed:
			return s.stop()
		case <-time.After(200 * time.Millisecond):
		}
	}
}
