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

// rewriting is how long a file that was sound may be missing, empty or faulty before that counts.
const rewriteGrace = 30 * time.Second

// errEmpty says that a file has no byte, like one that is about to be written.
var errEmpty = errors.New("empty")

// File returns a resolver that reads the file at path at each call.
//
//	# the seeds of the cluster
//	10.0.0.1:7946
//	db.example:7946  # all addresses of the name
//
// A line has one address, as in [Parse]: alone, or of kind tcp, unix, dns or lb. Empty lines are skipped, and
// so is what follows a "#" at the beginning of a line or behind a space. The file may have a byte-order mark
// and be UTF-16. A JSON array of such addresses will do, too. It has at most 1 MiB.
//
// A file that is missing or has a faulty line is an error that names the file, and the line. One that is
// empty names nobody. If the file was sound before, it may be about to be written: then its last content
// counts for another 30 seconds. To be safe from answers of half a file, write another one and rename it.
func File(path string, opts *Options) Resolver { return &file{path: path, opts: opts} }

type file struct {
	path string
	opts *Options

	mu     sync.Mutex // guards the fields below
	last   *list      // when the file was sound last; nil: not yet
	broken time.Time  // when it was seen to be no longer; zero: it is sound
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
	if !info.Mode().IsRegular() { // a pipe would block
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
	l, err := parseList(data, f.opts.port())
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

// kept returns the last content of a file that may be about to be written, nil if there is none.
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
