package filestore

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/storage"
)

// List returns the keys that begin with prefix, sorted. It reads the directory, and, once for each key that is not a
// safe file name, the first line of the key's file. Like Get, it returns only what is durable.
//
// A key whose file is damaged is listed until Get sets the file aside. If the file is named by a hash and its first
// line is damaged, the key is unknown, so List returns an error wrapping a [*DamagedError] until a Get, Put or Delete of
// that key. That does not apply to a prefix that begins with "gossip.", because a node's keys are safe file names.
func (s *Store) List(ctx context.Context, prefix string) (keys []string, err error) {
	err = s.do(ctx, "list", prefix, func() (err error) {
		keys, err = s.list(prefix)
		return err
	})
	return keys, err
}

func (s *Store) list(prefix string) ([]string, error) {
	if len(s.unsynced) > 0 {
		if err := s.syncRenames(); err != nil {
			return nil, err
		}
	}
	names, err := s.names()
	if err != nil {
		return nil, err
	}

	var keys []string
	hashed := map[string]string{}
	for _, name := range names {
		key, ok := strings.CutPrefix(name, plainPrefix)
		ok = ok && isPlain(key)
		if isHashedName(name) {
			key, err = s.keyOf(name)
			if errors.Is(err, storage.ErrDamaged) && strings.HasPrefix(prefix, "gossip.") {
				continue // damage to a file of the application must not stop the node
			}
			if err != nil {
				return nil, err
			}
			hashed[name], ok = key, true
		}
		if ok && strings.HasPrefix(key, prefix) {
			keys = append(keys, key)
		}
	}
	s.hashed = hashed
	slices.Sort(keys)
	return keys, nil
}

// names returns the names of all files in the store's directory.
func (s *Store) names() ([]string, error) {
	dir, err := os.Open(s.dir)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	names, err := dir.Readdirnames(0)
	if err != nil {
		return nil, err
	}
	return names, s.checkDir()
}

// keyOf returns the key of the file with the given hashed name.
func (s *Store) keyOf(name string) (string, error) {
	if key, ok := s.hashed[name]; ok {
		return key, nil
	}
	f, err := os.Open(s.path(name))
	if err != nil {
		return "", err
	}
	defer f.Close()
	line, err := bufio.NewReader(f).ReadString('\n')
	if err != nil && err != io.EOF {
		return "", err
	}
	quoted, _ := strconv.QuotedPrefix(line[max(0, strings.IndexByte(line, '"')):])
	if key, err := strconv.Unquote(quoted); err == nil && fileName(key) == name {
		return key, nil
	}
	return "", &DamagedError{File: s.path(name), Err: errors.New("its first line does not name its key")}
}
