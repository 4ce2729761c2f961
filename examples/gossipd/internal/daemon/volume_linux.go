package daemon

import (
	"path/filepath"
	"syscall"
)

// volumeSize returns the size in bytes of the file system that holds the directory dir, or that will hold it once it
// has been created. It returns 0 if the size is unknown.
func volumeSize(dir string) int64 {
	var fs syscall.Statfs_t
	if syscall.Statfs(dir, &fs) != nil && syscall.Statfs(filepath.Dir(filepath.Clean(dir)), &fs) != nil {
		return 0
	}
	return int64(fs.Blocks) * int64(fs.Frsize)
}
