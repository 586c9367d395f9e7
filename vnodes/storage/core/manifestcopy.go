package core

import (
	"bytes"
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/storage/storefile"
)

// manifestCopy returns the path of a file's copy, or "" if the file has none.
func (g *guardFS) manifestCopy(path string) string {
	number, ok := storefile.ManifestNumber(g.PathBase(path))
	if !ok || !g.copyManifest || g.inCheckpoint(path) {
		return ""
	}
	return g.PathJoin(g.e.Dir, storefile.ManifestCopyName(number))
}

// createWithCopy creates a manifest and its copy. The marker that names the manifest makes both names durable.
func (g *guardFS) createWithCopy(path string, c vfs.DiskWriteCategory) (vfs.File, error) {
	second, err := g.Create(g.manifestCopy(path), c)
	if err != nil {
		return nil, err
	}
	first, err := g.file(path, func() (vfs.File, error) { return g.FS.Create(path, c) })
	if err != nil {
		return nil, errors.Join(err, second.Close())
	}
	return copiedFile{first, second}, nil
}

// copiedFile has the methods by which Pebble writes a manifest.
type copiedFile struct {
	vfs.File
	second vfs.File
}

// Write implements vfs.File.
func (f copiedFile) Write(p []byte) (int, error) {
	if _, err := f.second.Write(bytes.Clone(p)); err != nil { // a write may change its argument
		return 0, err
	}
	return f.File.Write(p)
}

// Sync implements vfs.File. The copy comes first, so that it has all that the witness file records.
func (f copiedFile) Sync() error { return errors.Join(f.second.Sync(), f.File.Sync()) }

// Close implements vfs.File.
func (f copiedFile) Close() error { return errors.Join(f.second.Close(), f.File.Close()) }
