package filestore

import (
	"io/fs"
	"os"
)

// These exports give the tests access to the package's internals.
var (
	Decode = decode
	Retry  = retry
)

// OpenSync opens a Store that calls sync instead of (*os.File).Sync.
func OpenSync(dir string, sync func(*os.File) error) (*Store, error) {
	return open(dir, os.Mkdir, sync)
}

// OpenMkdir opens a Store that calls mkdir instead of os.Mkdir.
func OpenMkdir(dir string, mkdir func(string, fs.FileMode) error) (*Store, error) {
	return open(dir, mkdir, (*os.File).Sync)
}

// Encode returns the contents of the file that stores value under key.
func Encode(key string, value []byte) []byte { return append(head(key, value), value...) }

// Seal prefixes data with the magic word and the checksum.
func Seal(data []byte) []byte { return append([]byte(magic+checksum(data)), data...) }
