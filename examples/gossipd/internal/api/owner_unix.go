//go:build unix

package api

import (
	"io/fs"
	"syscall"
)

// ownerOf returns the ID of the user who owns a file, if the system has such IDs.
func ownerOf(info fs.FileInfo) (uid int, isKnown bool) {
	return int(info.Sys().(*syscall.Stat_t).Uid), true
}
