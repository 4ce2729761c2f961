// Command migrate moves a cluster from memberlist to Grapevine and back, on one machine:
//
//	go run .             # restart the members gracefully
//	go run . -kill -key  # use kill -9, and encrypt
//
// It runs five processes that broadcast steadily, and restarts them one at a time in each stage of
// docs/from-memberlist.md. It fails if a running member is reported as failed, or if a broadcast between upgraded
// members is lost. While a bridge lists a legacy member, its broadcasts may depend on memberlist's gossip, so the
// program only counts their losses.
//
// The code is in before.go, a service for memberlist with one changed import line, and in after.go, the same
// service for grapevine.Start. The other files stand in for the deployment system.
package main

import (
	"crypto/rand"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"time"
)

type options struct {
	members, port int
	kill, key     bool
	pause         time.Duration
}

func main() {
	log.SetFlags(0)
	if text, ok := os.LookupEnv(memberVariable); ok {
		if err := runMember(text); err != nil {
			log.Fatal(err)
		}
		return
	}
	var o options
	flag.IntVar(&o.members, "members", 5, "number of processes")
	flag.IntVar(&o.port, "port", 17946, "loopback port of the first member; the others use the following ports")
	flag.BoolVar(&o.kill, "kill", false, "kill the members instead of letting them leave")
	flag.BoolVar(&o.key, "key", false, "encrypt with a shared key")
	flag.DurationVar(&o.pause, "pause", time.Second, "time between two restarts")
	flag.Parse()
	if o.members < 2 {
		log.Fatal("-members must be at least 2")
	}
	if err := migrate(o, os.Stdout); err != nil {
		log.Fatal(err)
	}
}

func migrate(o options, out io.Writer) error {
	c := &cluster{options: o}
	if o.key {
		c.secret = make([]byte, 32)
		rand.Read(c.secret)
	}
	defer c.close()
	for _, next := range []stage{legacy, bridge, native, bridge, legacy} {
		for i := range o.members {
			if err := c.replace(i, next); err != nil {
				return err
			}
			replaced := time.Now()
			if err := c.awaitHealthy(); err != nil {
				return err
			}
			time.Sleep(o.pause - time.Since(replaced))
			// A check covers the broadcasts before its start, so only this one includes the new process.
			if err := c.awaitHealthy(); err != nil {
				return err
			}
			fmt.Fprintln(out, c)
		}
	}
	fmt.Fprintln(out, c.summary())
	return nil
}
