package redact_test

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/redact"
)

func TestURL(t *testing.T) {
	for s, want := range map[string]string{
		"redis://ann:secret@host:6379/0":     "redis://xxxxx@host:6379/0",
		"//token@host":                       "//xxxxx@host",
		"ann:secret@host":                    "xxxxx@host",
		"a=b@host":                           "xxxxx@host",
		"http-lb=https://ann:a/b@c@host/all": "http-lb=https://xxxxx@host/all",
		"http-lb=host/peers?token=secret":    "http-lb=host/peers?xxxxx",
		"http://ann:secret@host/#secret":     "http://xxxxx@host/#xxxxx",
		"http://ann:sec?ret@host":            "http://xxxxx",
		"http://host/?token=sec@ret":         "http://xxxxx",
		"redis://ann:secret":                 "redis://xxxxx",
	} {
		if got := redact.URL(s); got != want || redact.URL(got) != got {
			t.Errorf("URL(%q) = %q, and then %q, want %q", s, got, redact.URL(got), want)
		}
	}
	for _, s := range []string{
		"", "10.0.0.1:7946", "[fe80::1%eth0]:1", "@abstract", "unix:@abstract", "/run/node@1.sock", "file=/etc/node@1/seeds",
		"redis:*", "ws://[::1]:80/gossip", "postgres://a:1,b:2/db",
	} {
		if got := redact.URL(s); got != s {
			t.Errorf("URL(%q) = %q, want it unchanged", s, got)
		}
	}
}

// TestError puts each ASCII character into the middle of each kind of secret, and quotes the URL as libraries do.
func TestError(t *testing.T) {
	for c := range rune(128) {
		secret := "left" + string(c) + "right"
		for _, form := range []string{"redis://ann:%s@host:1", "redis://%s@host:1", "http://host/peers?token=%s"} {
			s := fmt.Sprintf(form, secret)
			errs := []error{redact.Error(fmt.Errorf("dial %s: refused", s), s), redact.Error(fmt.Errorf("Get %q: refused", s))}
			if _, err := url.Parse(s); err != nil && c != '#' { // url.Parse quotes only the text before a '#'
				errs = append(errs, redact.Error(fmt.Errorf("connect: %w", err)))
			}
			if c > ' ' {
				errs = append(errs, redact.Error(fmt.Errorf("dial %s: refused", s)))
			}
			for _, err := range errs {
				if text := err.Error(); strings.Contains(text, "left") || strings.Contains(text, "right") {
					t.Errorf("an error about %q is %q", s, text)
				}
			}
		}
	}
}

func TestErrorKeepsTheCause(t *testing.T) {
	cause := errors.New(`dial tcp 10.0.0.1:1: "who@where?" was refused at http://host/path`)
	if got := redact.Error(cause); got != cause {
		t.Errorf("Error(%q) = %q, want the same error", cause, got)
	}
	got := redact.Error(fmt.Errorf("dial ws://token@host: %w", cause))
	if want := "dial ws://xxxxx@host: " + cause.Error(); got.Error() != want || !errors.Is(got, cause) {
		t.Errorf("Error = %q, want %q, which wraps the cause", got, want)
	}
}
