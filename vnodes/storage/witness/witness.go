// Package witness records what a store's directory has to hold: the current manifest, the synced length of each log,
// and the format versions. So a missing or truncated file is not taken for the result of a crash. Start reading at
// File.
package witness

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
)

// Pebble takes a manifest or a WAL that ends early for one that a crash tore, ignores a missing WAL, and takes a
// directory without a marker for a new one. The witness file therefore records what the directory has to hold, and
// the store compares the two before Pebble opens it. The file is a sequence of records:
//
//	| magic 8 bytes | file number u64 | value u64 | crc32c of the 24 bytes before, u32 |        (little-endian)
//
// Release 0.6 reads the records of manifests, and skips the others. It replaces the file with one that has only those.
const (
	// FileName is the name of the witness file, and RecordBytes the size of a record.
	FileName    = "nodedb-manifest"
	RecordBytes = 8 + 8 + 8 + 4

	logMagic      = "nodedbW1" // the value is the synced length of a WAL
	manifestMagic = "nodedbM1" // the value is the synced length of a manifest that a marker has named
	formatMagic   = "nodedbF1" // the value is the version in the format file
	pebbleMagic   = "nodedbP1" // the value is the version in Pebble's format marker
	entriesMagic  = "nodedbE1" // the value is the last sequence number in the copy of system entries
)

// MaxRecords bounds the file to 896 KiB. A full file is replaced, which costs two syncs.
var MaxRecords = sizes.Vary("witness.MaxRecords", 32<<10, 64)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Subject is what a record is about.
type Subject struct {
	magic  string
	Number uint64 // of a WAL or manifest
}

// The subjects that are no file. Nobody may change them.
var (
	Format       = Subject{magic: formatMagic}
	PebbleFormat = Subject{magic: pebbleMagic}
	Entries      = Subject{magic: entriesMagic}
)

// OfLog returns the subject of a WAL.
func OfLog(number uint64) Subject { return Subject{logMagic, number} }

// OfManifest returns the subject of a manifest.
func OfManifest(number uint64) Subject { return Subject{manifestMagic, number} }

// IsLog reports whether the subject is a WAL.
func (s Subject) IsLog() bool { return s.magic == logMagic }

// IsManifest reports whether the subject is a manifest.
func (s Subject) IsManifest() bool { return s.magic == manifestMagic }

// SubjectOf returns the subject that stands for a WAL or a manifest.
func SubjectOf(base string) (_ Subject, ok bool) {
	if number, ok := storefile.LogNumber(base); ok {
		return OfLog(number), true
	}
	number, ok := storefile.ManifestNumber(base)
	return OfManifest(number), ok
}

// Values has the highest value that was recorded for each subject.
type Values map[Subject]int64

// Subjects returns the subjects in ascending order.
func (w Values) Subjects() []Subject {
	return slices.SortedFunc(maps.Keys(w), func(a, b Subject) int {
		return cmp.Or(cmp.Compare(a.magic, b.magic), cmp.Compare(a.Number, b.Number))
	})
}

// NewestManifest returns the highest number of a manifest, or 0.
func (w Values) NewestManifest() (number uint64) {
	for s := range w {
		if s.IsManifest() {
			number = max(number, s.Number)
		}
	}
	return number
}

// AppendRecord appends the record of a value.
func AppendRecord(dst []byte, s Subject, value int64) []byte {
	start := len(dst)
	dst = append(dst, s.magic...)
	dst = binary.LittleEndian.AppendUint64(dst, s.Number)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(value))
	return binary.LittleEndian.AppendUint32(dst, crc32.Checksum(dst[start:], castagnoli))
}

// decodeRecord reads the record at the start of b.
func decodeRecord(b []byte) (_ Subject, value int64, ok bool) {
	if len(b) < RecordBytes || crc32.Checksum(b[:24], castagnoli) != binary.LittleEndian.Uint32(b[24:]) {
		return Subject{}, 0, false
	}
	return Subject{string(b[:8]), binary.LittleEndian.Uint64(b[8:])}, int64(binary.LittleEndian.Uint64(b[16:])), true
}

// Decode skips invalid records, which a power loss may leave anywhere behind the last sync.
func Decode(b []byte) Values {
	all := Values{}
	for record := range slices.Chunk(b, RecordBytes) {
		if s, value, ok := decodeRecord(record); ok {
			all[s] = max(all[s], value)
		}
	}
	return all
}

// File writes the witness file. It reports errors only to fail. Safe for concurrent use.
//
// Invariants:
//  1. A record is written only after what it states is durable. Whichever records a power loss keeps are therefore true.
//  2. A sync of a WAL or manifest is recorded before Pebble learns of it, and so before any acknowledgement. The record
//     is not synced: the file is exact after a kill, and a lower bound after a power loss.
//  3. The record of a manifest's edit is durable before a file that the edit made obsolete is deleted or reused.
//
// Rejected: one record that is overwritten in place, which an encrypted file does not allow.
type File struct {
	fs      vfs.FS
	dir     string
	syncDir func() error
	fail    func(error)

	syncing storefile.IOLock // taken before writing; commits go on while only this lock is held
	writing storefile.IOLock // guards the fields below

	file     vfs.File // nil: nothing was written since the start; replaced under both locks
	records  int      // in file
	values   Values   // set once, by Resume
	unsynced bool     // a record other than that of a WAL is not durable yet
	unmarked int64    // the synced length of a new manifest that no marker names yet
	buf      [RecordBytes]byte
}

// New returns the writer of a directory's witness file. syncDir makes the directory's entries durable, and
// fail must stop the store.
func New(fs vfs.FS, dir string, syncDir func() error, fail func(error)) *File {
	return &File{
		fs: fs, dir: dir, syncDir: syncDir, fail: fail,
		syncing: make(storefile.IOLock, 1), writing: make(storefile.IOLock, 1),
	}
}

// Resume takes over the values that the directory was found to have. It precedes the first record.
func (w *File) Resume(values Values) { w.values = values }

// Record appends a record, without a sync.
func (w *File) Record(s Subject, value int64) {
	w.writing.Lock()
	if value <= w.values[s] {
		w.writing.Unlock()
		return
	}
	w.values[s] = value
	fits := w.file != nil && w.records < MaxRecords
	if fits {
		w.records++
		w.unsynced = w.unsynced || !s.IsLog()
		_, err := w.file.Write(AppendRecord(w.buf[:0], s, value))
		w.failOn(err)
	}
	w.writing.Unlock()
	if !fits {
		w.rewrite()
	}
}

// RecordManifest records the synced length of a manifest. A new manifest has to wait for its marker.
func (w *File) RecordManifest(number uint64, synced int64) {
	s := OfManifest(number)
	w.writing.Lock()
	_, marked := w.values[s]
	if !marked {
		w.unmarked = synced
	}
	w.writing.Unlock()
	if marked {
		w.Record(s, synced)
	}
}

// Manifest returns the number and the synced length of the current manifest.
func (w *File) Manifest() (number uint64, synced int64) {
	w.writing.Lock()
	defer w.writing.Unlock()
	number = w.values.NewestManifest()
	return number, w.values[OfManifest(number)]
}

// RecordMarker records a durable marker, whose file is named marker.KIND.SEQUENCE.VALUE. It reports false, and
// does nothing, before Resume.
func (w *File) RecordMarker(base string) bool {
	if w.values == nil { // the inspection writes a marker again that the file already has
		return false
	}
	value := base[strings.LastIndexByte(base, '.')+1:]
	if number, ok := storefile.ManifestNumber(value); ok {
		w.writing.Lock()
		synced := w.unmarked
		w.writing.Unlock()
		w.Record(OfManifest(number), synced)
	} else if version, err := strconv.ParseInt(value, 10, 64); err == nil {
		w.Record(PebbleFormat, version)
	}
	return true
}

// RecordFormat records the version that the format file durably has.
func (w *File) RecordFormat(version int) {
	w.Record(Format, int64(version))
	w.Sync()
}

// Sync makes all records durable, except perhaps those of WALs.
func (w *File) Sync() {
	w.syncing.Lock()
	defer w.syncing.Unlock()
	w.writing.Lock()
	unsynced := w.unsynced
	w.unsynced = false
	if w.file == nil {
		w.failOn(w.replaceFile())
	}
	w.writing.Unlock()
	if unsynced {
		w.failOn(w.file.Sync())
	}
}

// Release is called before a file is deleted or reused.
func (w *File) Release(path string) {
	s, recorded := SubjectOf(w.fs.PathBase(path))
	if !recorded && !storefile.IsData(path) {
		return
	}
	if number, _ := w.Manifest(); number == 0 {
		return // A first start has failed. A witness file would tell the next one that a manifest is lost.
	}
	w.Sync()
	if recorded {
		w.writing.Lock()
		defer w.writing.Unlock()
		delete(w.values, s) // its records stay in the file, where the manifest shows them to be obsolete
	}
}

// ReleaseLogs is called before a closed store's WALs are deleted. The manifest doesn't call the last of them obsolete.
func (w *File) ReleaseLogs() {
	w.writing.Lock()
	maps.DeleteFunc(w.values, func(s Subject, _ int64) bool { return s.IsLog() })
	w.writing.Unlock()
	w.rewrite()
}

// rewrite durably replaces the file with one that has a record for each subject.
func (w *File) rewrite() {
	w.syncing.Lock()
	defer w.syncing.Unlock()
	w.writing.Lock()
	defer w.writing.Unlock()
	w.failOn(w.replaceFile())
}

// replaceFile does the work of rewrite. REQUIRES: both locks are held.
func (w *File) replaceFile() error {
	var records []byte
	for _, s := range w.values.Subjects() {
		records = AppendRecord(records, s, w.values[s])
	}
	f, err := w.fs.Create(w.path()+".tmp", vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if _, err = f.Write(records); err == nil {
		err = f.Sync()
	}
	if err == nil {
		err = w.fs.Rename(w.path()+".tmp", w.path())
	}
	if err == nil {
		err = w.syncDir()
	}
	if err != nil {
		return errors.Join(err, f.Close())
	}
	if w.file != nil {
		err = w.file.Close()
	}
	w.file, w.records, w.unsynced = f, len(w.values), false
	return err
}

func (w *File) path() string { return w.fs.PathJoin(w.dir, FileName) }

func (w *File) failOn(err error) {
	if err != nil {
		w.fail(fmt.Errorf("write %s: %w", w.path(), err))
	}
}

// Close closes the file.
func (w *File) Close() error {
	w.writing.Lock()
	defer w.writing.Unlock()
	if w.file == nil {
		return nil
	}
	return w.file.Close()
}

// Furthest gives the largest synced offset that witnesses in b vouch for, of one log.
func Furthest(b []byte, number uint64) (synced int64) {
	for {
		i := bytes.Index(b, []byte(logMagic))
		if i < 0 {
			return synced
		}
		if s, value, ok := decodeRecord(b[i:]); ok && s.Number == number {
			synced = max(synced, value)
		}
		b = b[i+len(logMagic):]
	}
}
