package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/files"
	"github.com/grapevine-go/grapevine/gossip/events"
)

// maxPositionFile is the maximum size in bytes of a position file. Every position fits into it.
const maxPositionFile = 1 << 20

// A positionFile is the file of "gossipd watch --position-file". Its methods must be called from one goroutine.
type positionFile struct {
	path string

	// position is the position that the file had when it was opened, or "" if it had none. A watch that has not
	// received a position yet leaves a file with only a line break.
	position string

	// isLost reports that the file was empty. A watch never leaves it so, which means that the position has been lost.
	isLost bool

	pending chan string   // the latest position that saveLater has accepted, until its write begins
	ended   chan struct{} // closed when the goroutine that writes those positions has returned
	err     error         // the error of that goroutine; may be read once ended is closed
}

// openPositionFile reads the file at path, or creates it. It also writes an existing file, so that a watch that cannot
// save its position fails before it has handled an event. The caller must call close.
func openPositionFile(path string) (*positionFile, error) {
	saved, err := files.Read(path, maxPositionFile)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		saved = []byte("\n")
	case errors.Is(err, files.ErrTooLarge):
		return nil, fmt.Errorf("%w: check --position-file", err)
	case err != nil:
		return nil, err
	}
	var position events.Position
	if err := position.UnmarshalText(saved); err != nil {
		return nil, fmt.Errorf("%s: %w: delete the file to start a new watch", path, err)
	}
	if err := replaceFile(path, string(saved)); err != nil {
		return nil, err
	}
	f := &positionFile{
		path: path, position: position.String(), isLost: len(saved) == 0,
		pending: make(chan string, 1), ended: make(chan struct{}),
	}
	go func() {
		defer close(f.ended)
		for position := range f.pending {
			if f.err = f.save(position); f.err != nil {
				return
			}
		}
	}()
	return f, nil
}

// save returns once position is on disk. A watch must use either save or saveLater.
func (f *positionFile) save(position string) error { return replaceFile(f.path, position+"\n") }

// saveLater saves position in the background, and skips it if a later one arrives before the disk is ready. Waiting
// for every sync would limit a watch to a few hundred events per second. The error is that of an earlier write.
func (f *positionFile) saveLater(position string) error {
	select {
	case <-f.ended:
		return f.err
	case <-f.pending:
	default:
	}
	f.pending <- position
	return nil
}

// close waits until the last position is on disk.
func (f *positionFile) close() error {
	close(f.pending)
	<-f.ended
	return f.err
}

// replaceFile replaces the file at path atomically, so that neither killing the process nor a power failure can leave
// a partial text behind.
func replaceFile(path, text string) error {
	f, err := os.Create(path + ".tmp")
	if err != nil {
		return err
	}
	if _, err = f.WriteString(text); err == nil {
		if err = f.Sync(); errors.Is(err, errors.ErrUnsupported) {
			err = nil
		}
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	// Not every system can sync a directory. Without that sync, a power failure can only bring back the previous text.
	if dir, err := os.Open(filepath.Dir(path)); err == nil {
		_, _ = dir.Sync(), dir.Close()
	}
	return nil
}
