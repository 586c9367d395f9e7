//go:build !linux && !darwin

package outfile

import (
	"io/fs"
	"os"
)

// inherit reports that a new file cannot take the old file's place, whose links and permissions are unknown here.
func inherit(*os.File, string, fs.FileInfo) bool { return false }
