package resolver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/transport"
)

// rewriteGrace is how long the last valid contents of a file are still used after the file becomes missing, empty
// or malformed.
const rewriteGrace = 30 * time.Second

// errEmpty reports that a file has zero length, which is also how a file looks while it is being rewritten.
var errEmpty = errors.New("empty")

// File returns a resolver that reads the file at path on every call.
//
//	# the seeds of the cluster
//	10.0.0.1:7946
//	db.example:7946  # all addresses of the name
//
// Each line holds one address in the syntax of [Parse], either bare or of kind tcp, unix, dns or lb. If
// Options.Own is set, a line may also be an address in the same network, such as "broker:node-1". Blank lines are
// ignored, and a "#" at the start of a line or after whitespace begins a comment. The file may instead contain
// a JSON array of such addresses. It may have a byte-order mark or be encoded as UTF-16, and must not exceed 1 MiB.
//
// If the file is missing or has an invalid line, Resolve returns an error that names the file and the line. An
// empty file yields no addresses. However, if the file was valid before, it may just be in the middle of a rewrite,
// so the resolver keeps using the last valid contents for 30 seconds. To make sure that it never reads a partly
// written file, write a new file and rename it into place.
func File(path string, opts *Options) Resolver { return &file{path: path, opts: opts} }

type file struct {
	path string
	opts *Options

	mu     sync.Mutex // guards the fields below
	last   *list      // the most recent valid contents; nil until the file has been read successfully
	broken time.Time  // when the file was first found to be invalid; zero while it is valid
}

// Resolve reads the file and looks up the names in it.
func (f *file) Resolve(ctx context.Context) ([]transport.Addr, error) {
	l, err := f.read()
	if err == nil {
		f.remember(l)
	} else if l = f.fallback(); l == nil && errors.Is(err, errEmpty) {
		return nil, nil
	} else if l == nil {
		return nil, wrapContextErr(ctx, err)
	}
	addrs, err := l.resolve(ctx, f.opts)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.path, err)
	}
	return addrs, nil
}

func (f *file) read() (*list, error) {
	info, err := os.Stat(f.path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() { // opening a named pipe would block
		return nil, fmt.Errorf("%s: not a regular file", f.path)
	}
	r, err := os.Open(f.path)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	data, err := io.ReadAll(io.LimitReader(r, maxList+1))
	if err != nil {
		return nil, err
	}
	if len(data) == 0 {
		return nil, errEmpty
	}
	l, err := parseList(data, f.opts)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.path, err)
	}
	return &l, nil
}

func (f *file) remember(l *list) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.last, f.broken = l, time.Time{}
}

// fallback is called when the file is missing, empty or malformed. It returns the last valid contents, or nil if
// the file was never valid or has been invalid for longer than rewriteGrace.
func (f *file) fallback() *list {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.broken.IsZero() {
		f.broken = time.Now()
	}
	if time.Since(f.broken) >= rewriteGrace {
		return nil
	}
	return f.last
}
