package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/storage"
)

// exitTimeout is how long the daemon waits for its disk after a signal, or after its node has stopped. A node stops within
// about fifteen seconds, so the process exits within the 30 seconds that its manual promises and that Kubernetes allows.
const exitTimeout = 20 * time.Second

// An exitWatch holds what [Daemon.boundExit] reports if the daemon does not finish. It is safe for concurrent use.
type exitWatch struct {
	mu       sync.Mutex // guards the fields below
	stopping func()     // starts the timeout; set by boundExit
	failure  error      // why the daemon is stopping, if that is known and is an error
	calls    []*string  // the descriptions of the uses of --store that are in progress, oldest first
}

// boundExit returns the result of run, unless run is still running exitTimeout after ctx is done or noteStopping was called.
// Then it abandons run and returns an error that says what is stuck, and the process must exit.
//
// A system call on a stalled volume cannot be canceled, and any file can be on that volume, so the bound covers run as a whole.
// The abandoned goroutine keeps the store locked until the process is gone. If it did not, a write that completed late could
// damage the data of the next process.
func (d *Daemon) boundExit(ctx context.Context, run func() error) error {
	stopping, stop := context.WithCancel(ctx)
	defer stop()
	d.exit.mu.Lock()
	d.exit.stopping = stop
	d.exit.mu.Unlock()

	result := make(chan error, 1)
	go func() { result <- run() }()
	select {
	case err := <-result:
		return err
	case <-stopping.Done():
	}
	select {
	case err := <-result:
		return err
	case <-time.After(exitTimeout):
		return d.exit.stuckError(d.Store)
	}
}

// noteStopping starts the timeout of boundExit, unless it has started. The argument is the reason, and may be nil.
func (w *exitWatch) noteStopping(failure error) {
	w.mu.Lock()
	w.failure = failure
	stopping := w.stopping
	w.mu.Unlock()
	stopping()
}

// begin records a use of --store, such as "opening the store", until the returned function is called.
func (w *exitWatch) begin(what string) (end func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calls = append(w.calls, &what)
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.calls = slices.DeleteFunc(w.calls, func(call *string) bool { return call == &what })
	}
}

// stuckError returns the error for a daemon that has not finished in time. It names the oldest use of the directory dir,
// because the later ones wait for that one. It wraps the reason for stopping, which decides the exit status.
func (w *exitWatch) stuckError(dir string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.calls) == 0 {
		return errors.Join(w.failure, fmt.Errorf("gave up stopping after %v: check the disks that hold gossipd's files and sockets", exitTimeout))
	}
	return errors.Join(w.failure, fmt.Errorf("gave up after %v, because --store %s is stuck in %s: check the disk", exitTimeout, dir, *w.calls[0]))
}

// A watchedStore tells an exitWatch about the calls of the node and of the control API.
type watchedStore struct {
	store storage.Store
	watch *exitWatch
}

func (s watchedStore) Get(ctx context.Context, key string) ([]byte, error) {
	defer s.watch.begin(fmt.Sprintf("reading %q", key))()
	return s.store.Get(ctx, key)
}

func (s watchedStore) Put(ctx context.Context, key string, value []byte) error {
	defer s.watch.begin(fmt.Sprintf("writing %q", key))()
	return s.store.Put(ctx, key, value)
}

func (s watchedStore) Delete(ctx context.Context, key string) error {
	defer s.watch.begin(fmt.Sprintf("deleting %q", key))()
	return s.store.Delete(ctx, key)
}

func (s watchedStore) List(ctx context.Context, prefix string) ([]string, error) {
	defer s.watch.begin(fmt.Sprintf("listing %q", prefix))()
	return s.store.List(ctx, prefix)
}
