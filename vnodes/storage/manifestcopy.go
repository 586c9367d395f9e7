package storage

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/storage/storefile"
)

// The SSTables don't show their levels, the bounds of virtual SSTables or the sequence numbers of ingested ones, so a
// manifest can't be rebuilt from them. Each manifest is therefore written twice, and Rescue reads the copy. A release
// that ignores the copy can't outdate it, because every process writes a manifest with a new number.
const manifestCopyPrefix = "nodedb-copy-"

func manifestCopyName(number uint64) string { return fmt.Sprintf("%s%06d", manifestCopyPrefix, number) }

func isManifestCopy(name string) bool { return strings.HasPrefix(name, manifestCopyPrefix) }

// manifestCopy returns the path of a file's copy, or "" if the file has none.
func (g *guardFS) manifestCopy(path string) string {
	number, ok := storefile.ManifestNumber(g.PathBase(path))
	if !ok || !g.copyManifest || g.inCheckpoint(path) {
		return ""
	}
	return g.PathJoin(g.e.dir, manifestCopyName(number))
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

// refreshManifestCopy makes the copy equal to the current manifest, and deletes all other copies.
func (in *inspection) refreshManifestCopy() error {
	if in.CopyManifest = in.CopyManifest || slices.ContainsFunc(in.names, isManifestCopy); !in.CopyManifest {
		return nil
	}
	current := manifestCopyName(in.values.NewestManifest())
	if b, err := in.read(current); err != nil || !bytes.Equal(b, in.manifest) {
		if err := storefile.WriteWhole(in.FS, in.path(current), in.manifest); err != nil {
			return err
		}
	}
	for _, name := range in.names {
		if isManifestCopy(name) && name != current {
			_ = in.FS.Remove(in.path(name)) // the next start tries again
		}
	}
	return nil
}
