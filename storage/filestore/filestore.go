// Package filestore keeps what a gossip node remembers in a folder on disk. A stored value survives
// a crash of the process and of the machine.
//
// # Files
//
// A [Store] needs a folder for itself. It holds:
//
//	key-gossip.peers        the value of the key "gossip.peers"
//	sha256-ca978112ca1b…    the value of a key that is no good file name, under its hash
//	damaged-1-key-…         a damaged file, which Get has moved away
//	new                     the file that a call writes or deletes
//	lock                    the file that an open Store locks
//
// Only their owner can read and write the files: they have mode 0600, and a folder that [Open] creates has
// 0700. Windows takes the rights of the parent folder instead. So a program may keep a secret here, beside
// what its node remembers: package storage says under which keys.
//
// # Format
//
// A file is a line of text, followed by the value as it is:
//
//	grapevine-store dc4005a6 1 "gossip.incarnation"
//	1766311418000000000
//
// The line contains a checksum, the number of the format, and the key as strconv.QuoteToASCII
// writes it. The checksum is the CRC-32C of everything after the space that follows it. Later
// formats will begin with the same word and checksum, to be told from damaged files.
package filestore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/grapevine-go/grapevine/internal/platform/system"
	"github.com/grapevine-go/grapevine/storage"
)

// ErrInUse is wrapped by the error of [Open] if another Store has the folder open.
var ErrInUse = errors.New("filestore: directory is in use by another process or another Store")

// Store is a [storage.Store] in a folder; [Open] opens it. It is safe for concurrent use. It works
// on one call at a time: the others wait until it is their turn, or until their contexts end.
type Store struct {
	dir  string
	sync func(*os.File) error // writes a file or a folder to the disk

	turn      chan struct{} // holds a token during a call; guards the fields below and the files
	lockedDir *os.File      // the locked folder
	unlock    func() error  // nil after Close
}

var _ storage.Store = (*Store)(nil)

// Open opens the store in the folder dir, which it creates if only the last element is missing. The
// caller closes the Store.
//
// An open Store locks its folder: a second Open, in this process or another one, returns an error
// that wraps [ErrInUse]. The lock ends with Close or with the process, even if that crashes.
func Open(dir string) (*Store, error) { return open(dir, os.Mkdir, (*os.File).Sync) }

func open(
	dir string, mkdir func(string, fs.FileMode) error, sync func(*os.File) error,
) (*Store, error) {
	s := &Store{dir: dir, sync: sync, turn: make(chan struct{}, 1)}
	if err := s.open(mkdir); err != nil {
		return nil, fmt.Errorf("open store in %s: %w", dir, err)
	}
	return s, nil
}

func (s *Store) open(mkdir func(string, fs.FileMode) error) (err error) {
	if err := mkdir(s.dir, 0o700); err == nil {
		// A parent that this user may not list cannot be synced.
		err := syncDir(filepath.Dir(filepath.Clean(s.dir)), s.sync)
		if err != nil && !errors.Is(err, fs.ErrPermission) {
			return err
		}
	} else if _, missing := os.Stat(s.dir); missing != nil {
		return err // NFS has many errors for a folder that exists
	}
	if err := s.lock(); err != nil {
		return err
	}
	if err = os.Remove(s.path(tempName)); err == nil || errors.Is(err, fs.ErrNotExist) {
		// An earlier process may have crashed after it renamed a file, but before that was durable.
		err = syncDir(s.dir, s.sync)
	}
	if err != nil {
		return errors.Join(err, s.unlock())
	}
	return nil
}

// lock locks the file "lock" in the folder, and the folder itself in case somebody removes that file.
func (s *Store) lock() error {
	unlockFile, err := system.Lock(s.path("lock"))
	if err == nil {
		var unlockDir func() error
		if s.lockedDir, unlockDir, err = system.LockDir(s.dir); err == nil {
			s.unlock = func() error { return errors.Join(unlockDir(), unlockFile()) }
			return nil
		}
		err = errors.Join(err, unlockFile())
	}
	if errors.Is(err, system.ErrLocked) {
		err = ErrInUse
	}
	return err
}

// checkDir returns an error if another folder has taken the place of the locked one: that of another
// Store, or a backup. What the caller has stored before is not in it.
func (s *Store) checkDir() error {
	now, err := os.Stat(s.dir)
	if err != nil {
		return err
	}
	locked, err := s.lockedDir.Stat()
	if err == nil && !os.SameFile(locked, now) {
		err = fmt.Errorf("%s was replaced while the store was open: move the original directory back, or restart this program",
			s.dir)
	}
	return err
}

// Close waits for the current call and unlocks the folder. Later calls return errors that wrap
// [fs.ErrClosed], but a second Close returns nil.
func (s *Store) Close() error {
	s.turn <- struct{}{}
	defer s.end()
	if s.unlock == nil {
		return nil
	}
	err := s.unlock()
	s.unlock = nil
	return err
}

// Get returns the value of key. Its error wraps [storage.ErrNotFound] if key is not in the store.
//
// If the file of the key is damaged, Get renames it and returns an error that wraps a
// [*DamagedError] and [storage.ErrDamaged]; from then on, key is not in the store. If a later
// release has written the file, Get leaves it there and returns an error that wraps a [*FormatError].
func (s *Store) Get(ctx context.Context, key string) (value []byte, err error) {
	err = s.do(ctx, "get", key, func() (err error) {
		value, err = s.read(key)
		return err
	})
	return value, err
}

// Put sets the value of key, and replaces its file whatever that contains. Keys and values may have
// any length. Once Put is writing, it ignores the end of ctx.
func (s *Store) Put(ctx context.Context, key string, value []byte) error {
	return s.do(ctx, "put", key, func() error {
		err := s.write(head(key, value), value)
		if err == nil {
			err = s.rename(tempName, fileName(key))
		}
		if err != nil {
			os.Remove(s.path(tempName)) // it may fill the disk
		}
		return err
	})
}

// Delete removes key.
func (s *Store) Delete(ctx context.Context, key string) error {
	return s.do(ctx, "delete", key, func() error {
		err := s.rename(fileName(key), tempName)
		if errors.Is(err, fs.ErrNotExist) {
			err = syncDir(s.dir, s.sync) // an earlier Delete may have failed to do that
		}
		// Put must not write into this file: if err is not nil, the disk may still have it under its
		// old name.
		os.Remove(s.path(tempName))
		return err
	})
}

// do makes a call once no other one runs.
func (s *Store) do(ctx context.Context, name, key string, call func() error) error {
	err := s.begin(ctx)
	if err == nil {
		defer s.end() // also if call panics
		err = call()
	}
	if err != nil {
		return fmt.Errorf("%s %.100q: %w", name, key, err)
	}
	return nil
}

// begin waits for other calls. If it returns nil, the caller must call end.
func (s *Store) begin(ctx context.Context) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	select {
	case s.turn <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	err := fs.ErrClosed
	if s.unlock != nil {
		err = s.checkDir()
	}
	if err != nil {
		s.end()
	}
	return err
}

func (s *Store) end() { <-s.turn }

// tempName is the name of the file that a call writes or deletes.
const tempName = "new"

func (s *Store) path(name string) string { return filepath.Join(s.dir, name) }

// write writes the parts of a file to the unfinished one.
func (s *Store) write(parts ...[]byte) error {
	f, err := os.OpenFile(s.path(tempName), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	for _, part := range parts {
		if err == nil {
			_, err = f.Write(part)
		}
	}
	if err == nil {
		err = s.sync(f)
	}
	return errors.Join(err, f.Close())
}

// rename renames a file durably. It replaces a file that already has the new name.
func (s *Store) rename(from, to string) error {
	if err := retry(isBusy, func() error { return rename(s.path(from), s.path(to)) }); err != nil {
		return err
	}
	return syncDir(s.dir, s.sync)
}

// retry calls f again for up to half a second, as long as its error passes.
func retry(isTemporary func(error) bool, f func() error) error {
	err := f()
	for delay := time.Millisecond; delay < 500*time.Millisecond && isTemporary(err); delay *= 2 {
		time.Sleep(delay)
		err = f()
	}
	return err
}

func (s *Store) read(key string) ([]byte, error) {
	name := fileName(key)
	data, err := os.ReadFile(s.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		if err := s.checkDir(); err != nil {
			return nil, err
		}
		return nil, storage.ErrNotFound
	}
	if err != nil {
		return nil, err
	}
	value, format, err := decode(key, data)
	if err != nil {
		return nil, s.quarantine(name, err)
	}
	if format != currentFormat {
		return nil, &FormatError{File: s.path(name), Format: format}
	}
	return value, nil
}

// quarantine renames a damaged file and returns the error for Get.
func (s *Store) quarantine(name string, damage error) error {
	for n := 1; ; n++ {
		moved := s.path(fmt.Sprintf("damaged-%d-%s", n, name))
		if _, err := os.Lstat(moved); err == nil {
			continue // an earlier damaged file
		}
		if err := rename(s.path(name), moved); err != nil {
			return &DamagedError{File: s.path(name), Err: fmt.Errorf("%w; %w", damage, err)}
		}
		return &DamagedError{File: s.path(name), Moved: moved, Err: damage}
	}
}
