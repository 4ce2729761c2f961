package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/storage/filestore"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
)

// servers holds what the flags select. It serves only the demonstration, and no plugin depends on it.
type servers struct {
	natsURL  string
	natsHost string // natsURL without credentials, for messages
	dir      string // for the embedded broker and the file stores

	broker *broker       // nil if the broker is not embedded
	redis  *redis.Client // nil if the nodes use files
	files  []*filestore.Store
}

func openServers(ctx context.Context, out io.Writer, natsURL, redisURL string) (*servers, error) {
	dir, err := os.MkdirTemp("", "grapevine-nats-")
	if err != nil {
		return nil, err
	}
	s := &servers{dir: dir}
	if err := errors.Join(s.chooseBroker(out, natsURL), s.chooseStore(ctx, out, redisURL)); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *servers) chooseBroker(out io.Writer, natsURL string) error {
	kind := "the"
	if natsURL == "" {
		b := &broker{dir: filepath.Join(s.dir, "broker")}
		if err := b.start(); err != nil {
			return err
		}
		s.broker = b
		natsURL = b.url()
		kind = "an embedded"
	}
	host, ok := hostOf(natsURL)
	if !ok {
		return errors.New("-nats: want one URL of the form nats://[USER:PASSWORD@]HOST:PORT, with special characters escaped")
	}
	s.natsURL = natsURL
	s.natsHost = host
	fmt.Fprintf(out, "Using %s NATS broker at %s.\n", kind, host)
	return nil
}

func (s *servers) chooseStore(ctx context.Context, out io.Writer, redisURL string) error {
	if redisURL == "" {
		fmt.Fprintln(out, "Using temporary files as stores; -redis selects Redis.")
		return nil
	}
	host, ok := hostOf(redisURL)
	if !ok {
		return errors.New("-redis: want a URL of the form redis://[USER:PASSWORD@]HOST:PORT, with special characters escaped")
	}
	options, err := redis.ParseURL(redisURL)
	if err != nil {
		return errors.New("-redis: invalid URL: check its scheme, its database number and its parameters") // err may quote a parameter
	}
	options.ContextTimeoutEnabled = true // for the ping
	logging.Disable()                    // the client would log the errors that it also returns
	s.redis = redis.NewClient(options)

	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if err := s.redis.Ping(ctx).Err(); err != nil {
		return fmt.Errorf("connect to Redis at %s: %w", host, err)
	}
	fmt.Fprintf(out, "Using Redis at %s.\n", host)
	return nil
}

// hostOf returns the host and port of a URL. It rejects each URL whose password a client could quote in an error: one that
// does not parse, and one in which an unescaped character makes the password look like a host, a path or a second URL. It
// also rejects a URL without a host, for which a client would choose localhost.
func hostOf(text string) (host string, ok bool) {
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || strings.Contains(text, ",") {
		return "", false
	}
	if strings.Contains(u.EscapedPath()+u.RawQuery+u.Fragment, "@") {
		return "", false
	}
	if strings.Contains(u.Hostname(), ":") && !strings.HasPrefix(u.Host, "[") { // as in USER:PASSWORD:HOST:PORT
		return "", false
	}
	return u.Host, true
}

// openStore returns the store of a node, which stays open until close.
func (s *servers) openStore(name string) (storage.Store, error) {
	if s.redis != nil {
		return NewStore(s.redis, "grapevine:"+cluster+":"+name), nil
	}
	files, err := filestore.Open(filepath.Join(s.dir, name))
	if err != nil {
		return nil, err
	}
	s.files = append(s.files, files)
	return files, nil
}

func (s *servers) close() {
	for _, files := range s.files {
		files.Close()
	}
	if s.redis != nil {
		s.redis.Close()
	}
	if s.broker != nil {
		s.broker.stop()
	}
	os.RemoveAll(s.dir)
}

// A broker is a nats-server on loopback in this process. It keeps its port and its directory when it restarts.
type broker struct {
	dir    string
	port   int // zero until the first start
	server *server.Server
}

func (b *broker) url() string { return fmt.Sprint("nats://127.0.0.1:", b.port) }

func (b *broker) start() error { return b.startWith(&server.Options{JetStream: true}) }

func (b *broker) startWith(options *server.Options) error {
	options.Host = "127.0.0.1"
	options.Port = b.port
	if b.port == 0 {
		options.Port = server.RANDOM_PORT
	}
	options.StoreDir = b.dir
	options.NoSigs = true
	s, err := server.NewServer(options)
	if err != nil {
		return fmt.Errorf("start the embedded broker: %w", err)
	}
	s.Start()
	if !s.ReadyForConnections(10 * time.Second) {
		s.Shutdown()
		return fmt.Errorf("start the embedded broker: cannot listen on port %d", b.port)
	}
	b.server = s
	b.port = s.Addr().(*net.TCPAddr).Port
	return nil
}

// stop does nothing if the broker has stopped already.
func (b *broker) stop() {
	b.server.Shutdown()
	b.server.WaitForShutdown()
}
