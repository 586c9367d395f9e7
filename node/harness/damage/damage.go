// Package damage lists the files of a data directory by kind, and damages them as disks and operators do. Only tests
// import it. Start reading at List and Op.
package damage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/disk"
)

// Kind is a kind of file.
type Kind string

// The kinds of files in a data directory or a tablespace.
const (
	SSTable          Kind = "sstable"
	Blob             Kind = "blob"
	WAL              Kind = "wal"
	Manifest         Kind = "manifest"
	ManifestMarker   Kind = "manifest-marker"
	FormatMarker     Kind = "format-marker"
	Options          Kind = "options"
	Format           Kind = "format"
	Witness          Kind = "witness"
	ManifestCopy     Kind = "manifest-copy"
	EntryCopy        Kind = "entry-copy"
	RescueRecord     Kind = "rescue-record"
	Seals            Kind = "seals"
	Lock             Kind = "lock"
	Encryption       Kind = "encryption"
	TablespaceRecord Kind = "tablespace-record"
	TablespaceLabel  Kind = "tablespace-label"
	Hints            Kind = "hints"
	HintProgress     Kind = "hint-progress"
	History          Kind = "history"
	ColumnarCache    Kind = "columnar-cache"
	SnapshotMetadata Kind = "snapshot-metadata"
	SnapshotFile     Kind = "snapshot-file"
	Certificate      Kind = "certificate"
	HealingRecord    Kind = "healing-record"
	SetAside         Kind = "set-aside"
	Temporary        Kind = "temporary"
)

// patterns match paths inside the directory. The first match counts.
var patterns = []struct {
	kind Kind
	path *regexp.Regexp
}{
	{Temporary, regexp.MustCompile(`\.(tmp|dbtmp|recrypt|corrupt|moving)$|~$|^(spill/|spool/|incoming/|store/staged-)`)},
	{SSTable, regexp.MustCompile(`^store/\d+\.sst$`)},
	{Blob, regexp.MustCompile(`^store/\d+\.blob$`)},
	{WAL, regexp.MustCompile(`^store/\d+\.log$`)},
	{Manifest, regexp.MustCompile(`^store/MANIFEST-\d+$`)},
	{ManifestMarker, regexp.MustCompile(`^store/marker\.manifest\.`)},
	{FormatMarker, regexp.MustCompile(`^store/marker\.format-version\.`)},
	{Options, regexp.MustCompile(`^store/OPTIONS-\d+$`)},
	{Format, regexp.MustCompile(`^store/nodedb-format$`)},
	{Witness, regexp.MustCompile(`^store/nodedb-manifest$`)},
	{ManifestCopy, regexp.MustCompile(`^store/nodedb-copy-\d+$`)},
	{EntryCopy, regexp.MustCompile(`^store/nodedb-entries$`)},
	{RescueRecord, regexp.MustCompile(`^store/nodedb-rescue$`)},
	{Seals, regexp.MustCompile(`^store/nodedb-seals$`)},
	{Lock, regexp.MustCompile(`^(store/LOCK|nodedb-tablespace\.lock)$`)},
	{Encryption, regexp.MustCompile(`^encryption$`)},
	{TablespaceRecord, regexp.MustCompile(`^tablespaces\.json$`)},
	{TablespaceLabel, regexp.MustCompile(`^nodedb-tablespace\.json$`)},
	{Hints, regexp.MustCompile(`^hints/.*\.hints$`)},
	{HintProgress, regexp.MustCompile(`^hints/.*\.progress$`)},
	{History, regexp.MustCompile(`^history/`)},
	{ColumnarCache, regexp.MustCompile(`^columns/\d+$`)},
	{SnapshotMetadata, regexp.MustCompile(`^snapshots/[^/]+/snapshot\.json$`)},
	{SnapshotFile, regexp.MustCompile(`^snapshots/[^/]+(/|~$)`)},
	{HealingRecord, regexp.MustCompile(`^healing\.json$`)},
	{SetAside, regexp.MustCompile(`^damaged/`)},
	{Certificate, regexp.MustCompile(`^tls/`)},
}

// File is a file of a data directory or a tablespace.
type File struct {
	Path string
	Kind Kind
}

// List returns all files of a data directory or a tablespace, in the order of their names. A file of an unknown kind is
// an error, so that a new kind joins the tests. Pass the file system below encryption and tablespaces.
func List(fs vfs.FS, dir string) ([]File, error) { return list(fs, dir, "") }

func list(fs vfs.FS, dir, inside string) (files []File, _ error) {
	whole := fs.PathJoin(dir, inside)
	info, err := fs.Stat(whole)
	if err != nil {
		return nil, err
	}
	if !info.IsDir() {
		for _, p := range patterns {
			if p.path.MatchString(inside) {
				return []File{{whole, p.kind}}, nil
			}
		}
		return nil, fmt.Errorf("%s is of an unknown kind: add it to node/harness/damage", whole)
	}
	names, err := fs.List(whole)
	slices.Sort(names)
	for _, name := range names {
		more, bad := list(fs, dir, path.Join(inside, name))
		files, err = append(files, more...), errors.Join(err, bad)
	}
	return files, err
}

// Op is a way to damage a file.
type Op string

// The ways to damage a file. PutBack is one more.
const (
	Delete   Op = "delete"
	Empty    Op = "empty"
	Truncate Op = "truncate"
	Flip     Op = "flip"
)

// Ops lists every Op.
var Ops = []Op{Delete, Empty, Truncate, Flip}

// Apply durably damages a file of a stopped node, and reports whether anything changed. Other hard links to the file stay
// sound. at, from 0 to 1, is the place of the cut or the flipped bit, not counting the zeros that end a WAL.
func (op Op) Apply(fs vfs.FS, name string, at float64) (changed bool, _ error) {
	if op == Delete {
		return true, errors.Join(fs.Remove(name), disk.SyncDir(fs, fs.PathDir(name)))
	}
	b, err := Read(fs, name)
	bits := 8 * len(bytes.TrimRight(b, "\x00"))
	if err != nil || bits == 0 {
		return false, err
	}
	switch bit := int(at * float64(bits-1)); op {
	case Flip:
		b[bit/8] ^= 1 << (bit % 8)
	case Truncate:
		b = b[:bit/8]
	default:
		b = nil
	}
	return true, write(fs, name, b)
}

// PutBack replaces a file of dir with its copy in an older state of the file system, and reports whether anything changed.
// If the name is not there, as with a marker that has moved, the last file of the same kind comes back in its place.
func PutBack(fs, older vfs.FS, dir string, f File) (changed bool, _ error) {
	files, err := List(older, dir)
	files = slices.DeleteFunc(files, func(o File) bool { return o.Kind != f.Kind })
	if err != nil || len(files) == 0 {
		return false, err
	}
	old := files[len(files)-1]
	if slices.Contains(files, f) {
		old = f
	}
	was, errOld := Read(older, old.Path)
	is, err := Read(fs, f.Path)
	if err = errors.Join(err, errOld); err != nil || old == f && bytes.Equal(was, is) {
		return false, err
	}
	return true, errors.Join(fs.Remove(f.Path), write(fs, old.Path, was))
}

// Read returns a file's content.
func Read(fs vfs.FS, name string) ([]byte, error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(f)
	return b, errors.Join(err, f.Close())
}

func write(fs vfs.FS, name string, b []byte) error {
	f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	return errors.Join(err, f.Sync(), f.Close(), disk.SyncDir(fs, fs.PathDir(name)))
}
