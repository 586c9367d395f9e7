package direct

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/record"
)

// The tags of Pebble's version edits that RewriteManifest writes. The engine pins the format.
const (
	tagComparer     = 1
	tagLogNumber    = 2
	tagNextFile     = 3
	tagLastSequence = 4
	tagNewTable     = 103
	tagBacking      = 105
	tagNewBlobFile  = 107

	tagEndOfTable     = 1
	tagVirtual        = 66
	tagBlobReferences = 69
)

// Table is an SSTable as a manifest describes it.
type Table struct {
	Number            uint64
	Size              uint64
	Smallest, Largest pebble.InternalKey
	// File is the number of the file with its entries. If it is not Number, the table is a part of that file.
	File uint64
	// HasReferences says that it has values in blob files.
	HasReferences bool
}

// edit is one of Pebble's version edits.
type edit []byte

func (e *edit) numbers(list ...uint64) {
	for _, n := range list {
		*e = binary.AppendUvarint(*e, n)
	}
}

func (e *edit) key(k pebble.InternalKey) {
	e.numbers(uint64(k.Size()))
	*e = binary.LittleEndian.AppendUint64(append(*e, k.UserKey...), uint64(k.Trailer))
}

// RewriteManifest returns a manifest for the store in dir that has only the SSTables which change keeps, as it leaves
// them, and the numbers of their blob files. Unlike Pebble's manifests, it has no keys of earlier files. It reads no
// SSTable. REQUIRES: o.ReadOnly, and the store has no log to replay.
func RewriteManifest(
	dir string, o *pebble.Options, change func(*Table) (keep bool, err error),
) (manifest []byte, blobs []uint64, err error) {
	db, err := pebble.Open(dir, o)
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	var files edit
	var lastFile, lastSequence uint64
	version, backed, referenced := db.DebugCurrentVersion(), map[uint64]bool{}, map[uint64]bool{}
	for level, tables := range version.Levels {
		for f := range tables.All() {
			t := Table{
				Number: uint64(f.TableNum), Size: f.Size, Smallest: f.Smallest(), Largest: f.Largest(),
				File: uint64(f.TableBacking.DiskFileNum), HasReferences: len(f.BlobReferences) > 0,
			}
			lastFile, lastSequence = max(lastFile, t.Number), max(lastSequence, uint64(f.LargestSeqNum))
			if keep, err := change(&t); err != nil {
				return nil, nil, err
			} else if !keep {
				continue
			}
			if t.File != t.Number && !backed[t.File] {
				backed[t.File] = true
				files.numbers(tagBacking, t.File, f.TableBacking.Size)
			}
			files.numbers(tagNewTable, uint64(level), t.Number, t.Size)
			files.key(t.Smallest)
			files.key(t.Largest)
			files.numbers(uint64(f.SmallestSeqNum), uint64(f.LargestSeqNum))
			if t.File != t.Number {
				files.numbers(tagVirtual, t.File)
			}
			if t.HasReferences {
				files.numbers(tagBlobReferences, uint64(f.BlobReferenceDepth), uint64(len(f.BlobReferences)))
			}
			for _, r := range f.BlobReferences {
				referenced[uint64(r.FileID)] = true
				files.numbers(uint64(r.FileID), r.ValueSize)
			}
			files.numbers(tagEndOfTable)
		}
	}
	for f := range version.BlobFiles.All() {
		if p := f.Physical; referenced[uint64(f.FileID)] {
			lastFile, blobs = max(lastFile, uint64(p.FileNum)), append(blobs, uint64(p.FileNum))
			files.numbers(tagNewBlobFile, uint64(f.FileID), uint64(p.FileNum), p.Size, p.ValueSize, p.CreationTime)
		}
	}
	manifest, err = wholeManifest(o.Comparer.Name, lastFile, lastSequence, files)
	return manifest, blobs, err
}

// wholeManifest returns a manifest of one edit. Pebble raises the next file's number above those in the directory.
func wholeManifest(comparer string, lastFile, lastSequence uint64, files edit) ([]byte, error) {
	var head edit
	head.numbers(tagComparer, uint64(len(comparer)))
	head = append(head, comparer...)
	head.numbers(tagLogNumber, lastFile+1, tagNextFile, lastFile+2, tagLastSequence, lastSequence)
	var out bytes.Buffer
	w := record.NewWriter(&out)
	_, err := w.WriteRecord(append(head, files...))
	err = errors.Join(err, w.Close())
	return out.Bytes(), err
}
