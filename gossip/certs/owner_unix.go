//go:build unix

package certs

import (
	"io/fs"
	"os"
	"syscall"
)

// copyOwner gives a file the user and group of another one.
func copyOwner(f *os.File, from fs.FileInfo) error {
	owner := from.Sys().(*syscall.Stat_t)
	return f.Chown(int(owner.Uid), int(owner.Gid))
}
