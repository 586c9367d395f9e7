// Package storefile has the names of the files in a store's directory, reads and writes small files whole, and wraps
// the files that Pebble writes. It knows nothing of an open store. Start reading at names.go.
package storefile

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
)

// LogNumber reads a log's number from its name.
func LogNumber(name string) (number uint64, ok bool) {
	digits, ok := strings.CutSuffix(name, ".log")
	if !ok {
		return 0, false
	}
	number, err := strconv.ParseUint(digits, 10, 64)
	return number, err == nil
}

// ManifestName returns the name of a manifest's file.
func ManifestName(number uint64) string { return fmt.Sprintf("MANIFEST-%06d", number) }

// ManifestNumber reads a manifest's number from its name.
func ManifestNumber(name string) (number uint64, ok bool) {
	digits, ok := strings.CutPrefix(name, "MANIFEST-")
	if !ok {
		return 0, false
	}
	number, err := strconv.ParseUint(digits, 10, 64)
	return number, err == nil
}

// BlobSuffix ends the name of a blob file.
const BlobSuffix = ".blob"

// IsData reports whether a file is an SSTable or a blob file.
func IsData(name string) bool {
	return strings.HasSuffix(name, ".sst") || strings.HasSuffix(name, BlobSuffix)
}

// BlobName returns the name of a blob file.
func BlobName(number uint64) string { return fmt.Sprintf("%06d%s", number, BlobSuffix) }

// Number returns the number of an SSTable, a blob file or a manifest. No two files of a store have the same.
func Number(path string) (number uint64, ok bool) {
	if number, ok := ManifestNumber(filepath.Base(path)); ok {
		return number, true
	}
	digits, _, _ := strings.Cut(filepath.Base(path), ".")
	number, err := strconv.ParseUint(digits, 10, 64)
	return number, err == nil && IsData(path)
}
