// Command wide compares the throughput of the transports with plain TCP on an emulated 25 MB/s path with a long
// round-trip time. It requires Linux and its own network namespace. Run it with "make network ONLY=wide".
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

const (
	rounds     = 3
	transfer   = 2 * time.Second // duration of each measurement, and of the warm-up before it
	frame      = 64 << 10
	defaultRTT = 40 * time.Millisecond // default round-trip time
)

// maxBuffered is the maximum number of bytes that a link may buffer for a peer that has stopped reading. The main
// function scales it up for round-trip times above the default.
var maxBuffered = 1400 << 10

func main() {
	log.SetFlags(0)
	roundTrip := flag.Duration("rtt", defaultRTT, "round-trip time")
	flag.Parse()
	maxBuffered = int(max(*roundTrip, defaultRTT) * time.Duration(maxBuffered) / defaultRTT)
	if err := openLine(*roundTrip / 2); err != nil {
		log.Fatal(err)
	}
	stream, err := streamtransport.Listen(near+":0", &streamtransport.Options{AllowPlaintext: true})
	if err != nil {
		log.Fatal(err)
	}
	standard, err := grpctransport.Listen(near+":0", &grpctransport.Options{AllowPlaintext: true})
	if err != nil {
		log.Fatal(err)
	}
	tuned, err := grpctransport.Listen(near+":0", &grpctransport.Options{ // as in docs/cluster.md
		DialOptions:   []grpc.DialOption{grpc.WithInitialWindowSize(4 << 20), grpc.WithInitialConnWindowSize(8 << 20)},
		ServerOptions: []grpc.ServerOption{grpc.InitialWindowSize(4 << 20), grpc.InitialConnWindowSize(8 << 20)},

		AllowPlaintext: true,
	})
	if err != nil {
		log.Fatal(err)
	}
	var plain, overStream, overGRPC float64
	for range rounds { // interleave the measurements, so that machine load affects them equally
		plain += measure("plain TCP", openPlain())
		overStream += measure("streamtransport", openLink(stream))
		speed := measure("grpctransport", openLink(standard))
		if *roundTrip > defaultRTT { // the default flow-control windows do not grow with the round-trip time
			speed = measure("larger windows", openLink(tuned))
		}
		overGRPC += speed
	}
	if min(overStream, overGRPC) < plain/2 {
		log.Fatal("FAIL: a transport has less than half the throughput of plain TCP")
	}
}

// A pipe is a connection under test. Its recv function returns the number of bytes that it read.
type pipe struct {
	send  func([]byte) error
	recv  func() (int, error)
	close func() error
	limit int // maximum number of bytes buffered while recv is not called; 0 means no limit
}

// measure returns the throughput of p in MB/s. It exits the program if p buffers too much data after the receiver
// stops reading.
func measure(name string, p pipe) float64 {
	defer p.close()
	var sent atomic.Int64
	go func() {
		for b := make([]byte, frame); p.send(b) == nil; {
			sent.Add(frame)
		}
	}()
	received := 0
	receive := func(d time.Duration) float64 {
		begin, before := time.Now(), received
		for time.Since(begin) < d {
			n, err := p.recv()
			if err != nil {
				log.Fatal(name, ": ", err)
			}
			received += n
		}
		return float64(received-before) / 1e6 / time.Since(begin).Seconds()
	}
	receive(transfer)
	speed := receive(transfer)
	time.Sleep(time.Second) // let the sender fill all buffers
	buffered := int(sent.Load()) - received
	fmt.Printf("%-16s %5.1f MB/s; %6d KiB buffered for a stalled peer\n", name, speed, buffered>>10)
	if p.limit > 0 && buffered > p.limit {
		log.Fatalf("FAIL: more than %d KiB buffered for a stalled peer", p.limit>>10)
	}
	return speed
}

func openPlain() pipe {
	l, err := net.Listen("tcp", near+":0")
	if err != nil {
		log.Fatal(err)
	}
	defer l.Close()
	dialed, err := net.Dial("tcp", across(l.Addr().String()))
	if err != nil {
		log.Fatal(err)
	}
	accepted, err := l.Accept()
	if err != nil {
		log.Fatal(err)
	}
	b := make([]byte, frame)
	return pipe{
		send:  func(b []byte) error { _, err := dialed.Write(b); return err },
		recv:  func() (int, error) { return io.ReadFull(accepted, b) },
		close: func() error { accepted.Close(); return dialed.Close() },
	}
}

func openLink(t transport.Transport) pipe {
	dialed, err := t.Dial(context.Background(), transport.MakeAddr("tcp", across(t.Addr().String())))
	if err != nil {
		log.Fatal(err)
	}
	accepted, err := t.Accept()
	if err != nil {
		log.Fatal(err)
	}
	return pipe{
		send:  dialed.Send,
		recv:  func() (int, error) { b, err := accepted.Recv(); return len(b), err },
		close: func() error { accepted.Close(); return dialed.Close() },
		limit: maxBuffered,
	}
}
