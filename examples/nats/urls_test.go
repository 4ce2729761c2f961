package main

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

// openers has a function for each file that takes URLs. The function connects to the broker, and disconnects again.
var openers = map[string]func(urls string, options ...nats.Option) error{
	"transport": func(urls string, options ...nats.Option) error {
		_, err := OpenBroker(urls, "test", options...)
		return err
	},
	"resolver": func(urls string, options ...nats.Option) error {
		r, err := OpenResolver(urls, "test", options...)
		if err == nil {
			r.Close()
		}
		return err
	},
}

// A confinedDialer dials only its own address. For any other, it returns an error that quotes the address, as package net does.
type confinedDialer string

func (d confinedDialer) Dial(network, address string) (net.Conn, error) {
	if address != string(d) {
		return nil, fmt.Errorf("dial %s: no such host", address)
	}
	return net.Dial(network, address)
}

// confine returns options that keep a client from looking up or dialing anything but addr.
func confine(addr string) []nats.Option {
	return []nats.Option{hurried, nats.SkipHostLookup(), nats.DontRandomize(), nats.SetCustomDialer(confinedDialer(addr))}
}

// TestErrorsOmitPasswords checks that no error quotes a part of a password or token, however the URL is malformed.
func TestErrorsOmitPasswords(t *testing.T) {
	addr := startBrokerWith(t, &server.Options{Username: "user", Password: "other"}).server.Addr().String()
	lists := []string{
		"nats://user:secret",
		"nats://user:secret@",
		"nats://user:secret@ADDRx",
		"nats://user:secret@ADDR/%zz",
		"nats://user:secret@[1:2]:4222",
		"nats://user:secret%40ADDR",
		"nats://user:secret:ADDR",
		"nats://user:secretADDR",
		"nats://ADDR@user:secret",
		"nats:/user:secret@ADDR",
		"nats//user:secret@ADDR",
		"://user:secret@ADDR",
		`"nats://user:secret@ADDR"`,
		"nats://user:secret@ADDR nats://user:secret@ADDR",
		"nats://user:secret@ADDR;nats://user:secret@ADDR",
		"nats://user:secret@ADDR,ws://user:secret@ADDR",
	}
	for _, separator := range []string{"", "/", "//", "://", "#", "?", "%", "%zz", " ", "\n", ",", ", ", "@", ":", "[", "]", `\`, `"`, "é", "@secret/", "@secret,"} {
		for _, start := range []string{"user:secret", "user:98765", "user:", "secret"} { // the last is a token
			url := "nats://" + start + separator + "secret@ADDR"
			lists = append(lists, url, url+",nats://ADDR", "nats://ADDR,"+url, url+", "+url)
		}
		lists = append(lists, "user:secret"+separator+"secret@ADDR")
	}
	for name, open := range openers {
		for _, urls := range lists {
			err := open(strings.ReplaceAll(urls, "ADDR", addr), confine(addr)...)
			if err == nil || strings.Contains(err.Error(), "secret") || strings.Contains(err.Error(), "98765") {
				t.Errorf("the %s with %q returns %v, want an error without the password", name, urls, err)
			}
		}
	}
}

func TestValidURLs(t *testing.T) {
	addr := startBrokerWith(t, &server.Options{Username: "user", Password: "p@:/#,% "}).server.Addr().String()
	for name, open := range openers {
		for _, urls := range []string{
			"nats://LOGIN@ADDR",
			"nats://LOGIN@ADDR/",
			"LOGIN@ADDR",
			" nats://LOGIN@ADDR,\n",
			"nats://LOGIN@[::1]:4222, nats://LOGIN@ADDR",
			"broker_1,[fe80::1%25eth0]:4222,nats://broker-2.test:4222,nats://LOGIN@ADDR",
		} {
			expanded := strings.NewReplacer("LOGIN", "user:p@:%2F%23%2C%25%20", "ADDR", addr).Replace(urls)
			if err := open(expanded, confine(addr)...); err != nil {
				t.Errorf("the %s with %q returns %v, want no error", name, urls, err)
			}
		}
	}
}

// TestEmptyURLs checks that no plugin falls back to the client's default server. The dialer reaches no address.
func TestEmptyURLs(t *testing.T) {
	for name, open := range openers {
		for _, urls := range []string{"", " ", ",", " ,\n", "nats://", "nats://:4222", ":4222", "nats://user:secret@"} {
			if err := open(urls, confine("nowhere")...); err == nil || !strings.Contains(err.Error(), "want URLs") {
				t.Errorf("the %s with %q returns %v, want the form of a URL", name, urls, err)
			}
		}
	}
}

// TestDeadServerHidesNoReason checks that the error has the reason of the first server, although the last one is unreachable.
func TestDeadServerHidesNoReason(t *testing.T) {
	addr := startBrokerWith(t, &server.Options{Authorization: "token"}).server.Addr().String()
	for name, open := range openers {
		err := open("nats://secret@"+addr+",nats://secret@dead.test:4222", confine(addr)...)
		if text := fmt.Sprint(err); !strings.Contains(text, "Authorization Violation") || strings.Contains(text, "secret") {
			t.Errorf("the %s returns %v, want the server's reason without the token", name, err)
		}
	}
}

// TestOneTLSURLSecuresAll checks that a plugin does not use a plain server of a list in which another URL asks for TLS.
func TestOneTLSURLSecuresAll(t *testing.T) {
	addr := startBrokerWith(t, &server.Options{}).server.Addr().String()
	for name, open := range openers {
		if err := open("nats://"+addr+",tls://dead.test:4222", confine(addr)...); !errors.Is(err, nats.ErrSecureConnWanted) {
			t.Errorf("the %s returns %v, want ErrSecureConnWanted", name, err)
		}
	}
}
