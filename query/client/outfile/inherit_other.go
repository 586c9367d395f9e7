//go:build !linux && !darwin

package outfile

import (
	"io/fs"
	"os"
)

// inherit reports that a new file cannot take the old file's place, whose links and permissions are unknown here.
func inherit(*os.File, string, fs.FileInfo) bool { return false }

// hardLinks returns 1, because the number of a file's names is unknown here.
func hardLinks(fs.FileInfo) int { return 1 }
