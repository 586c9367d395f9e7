//go:build linux || darwin

package outfile

import (
	"io/fs"
	"maps"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// inherit gives part the owner and mode of the old file at path. It reports whether part can take that file's place,
// which it cannot if the file has hard links, or other extended attributes such as an access control list.
func inherit(part *os.File, path string, old fs.FileInfo) bool {
	stat := old.Sys().(*syscall.Stat_t)
	return hardLinks(old) <= 1 && maps.Equal(attributes(path), attributes(part.Name())) &&
		part.Chown(int(stat.Uid), int(stat.Gid)) == nil && part.Chmod(old.Mode()) == nil
}

func hardLinks(file fs.FileInfo) int { return int(file.Sys().(*syscall.Stat_t).Nlink) }

// attributes returns the extended attributes of a file that can be read.
func attributes(path string) map[string]string {
	const maxBytes = 64 << 10 // This is Linux's limit for a value, and for the list of names.
	buf := make([]byte, maxBytes)
	n, err := unix.Listxattr(path, buf)
	if err != nil {
		return nil
	}
	all := map[string]string{}
	for name := range strings.SplitSeq(string(buf[:n]), "\x00") {
		if n, err := unix.Getxattr(path, name, buf); err == nil {
			all[name] = string(buf[:n])
		}
	}
	return all
}
