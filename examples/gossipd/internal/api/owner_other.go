//go:build !unix

package api

import "io/fs"

// ownerOf reports that the owner is unknown. On Windows, each user has a temporary directory that no other can write to.
func ownerOf(fs.FileInfo) (uid int, isKnown bool) { return 0, false }
