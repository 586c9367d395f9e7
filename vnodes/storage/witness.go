package storage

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
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
)

// Pebble takes a manifest or a WAL that ends early for one that a crash tore, ignores a missing WAL, and takes a
// directory without a marker for a new one. The witness file therefore records what the directory has to hold, and
// inspect.go compares the two before Pebble opens the store. The file is a sequence of records:
//
//	| magic 8 bytes | file number u64 | value u64 | crc32c of the 24 bytes before, u32 |        (little-endian)
//
// Release 0.6 reads the records of manifests, and skips the others. It replaces the file with one that has only those.
const (
	witnessFile  = "nodedb-manifest"
	witnessBytes = 8 + 8 + 8 + 4

	logMagic      = "nodedbW1" // the value is the synced length of a WAL
	manifestMagic = "nodedbM1" // the value is the synced length of a manifest that a marker has named
	formatMagic   = "nodedbF1" // the value is the version in the format file
	pebbleMagic   = "nodedbP1" // the value is the version in Pebble's format marker
	entriesMagic  = "nodedbE1" // the value is the last sequence number in the copy of system entries
)

// maxWitnessRecords bounds the file to 896 KiB. A full file is replaced, which costs two syncs.
var maxWitnessRecords = sizes.Vary("storage.maxWitnessRecords", 32<<10, 64)

var witnessTable = crc32.MakeTable(crc32.Castagnoli)

// subject is what a record is about.
type subject struct {
	magic  string
	number uint64 // of a WAL or manifest
}

// subjectOf returns the subject that stands for a WAL or a manifest.
func subjectOf(base string) (_ subject, ok bool) {
	if number, ok := storefile.LogNumber(base); ok {
		return subject{logMagic, number}, true
	}
	number, ok := storefile.ManifestNumber(base)
	return subject{manifestMagic, number}, ok
}

// witnessed has the highest value that was recorded for each subject.
type witnessed map[subject]int64

// subjects returns the subjects in ascending order.
func (w witnessed) subjects() []subject {
	return slices.SortedFunc(maps.Keys(w), func(a, b subject) int {
		return cmp.Or(cmp.Compare(a.magic, b.magic), cmp.Compare(a.number, b.number))
	})
}

// newestManifest returns the highest number of a manifest, or 0.
func (w witnessed) newestManifest() (number uint64) {
	for s := range w {
		if s.magic == manifestMagic {
			number = max(number, s.number)
		}
	}
	return number
}

func appendWitness(dst []byte, s subject, value int64) []byte {
	start := len(dst)
	dst = append(dst, s.magic...)
	dst = binary.LittleEndian.AppendUint64(dst, s.number)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(value))
	return binary.LittleEndian.AppendUint32(dst, crc32.Checksum(dst[start:], witnessTable))
}

// decodeWitness reads the record at the start of b.
func decodeWitness(b []byte) (_ subject, value int64, ok bool) {
	if len(b) < witnessBytes || crc32.Checksum(b[:24], witnessTable) != binary.LittleEndian.Uint32(b[24:]) {
		return subject{}, 0, false
	}
	return subject{string(b[:8]), binary.LittleEndian.Uint64(b[8:])}, int64(binary.LittleEndian.Uint64(b[16:])), true
}

// decodeWitnessFile skips invalid records, which a power loss may leave anywhere behind the last sync.
func decodeWitnessFile(b []byte) witnessed {
	all := witnessed{}
	for record := range slices.Chunk(b, witnessBytes) {
		if s, value, ok := decodeWitness(record); ok {
			all[s] = max(all[s], value)
		}
	}
	return all
}

// witness writes the witness file. An error fails the engine. Safe for concurrent use.
//
// Invariants:
//  1. A record is written only after what it states is durable. Whichever records a power loss keeps are therefore true.
//  2. A sync of a WAL or manifest is recorded before Pebble learns of it, and so before any acknowledgement. The record
//     is not synced: the file is exact after a kill, and a lower bound after a power loss.
//  3. The record of a manifest's edit is durable before a file that the edit made obsolete is deleted or reused.
//
// Rejected: one record that is overwritten in place, which an encrypted file does not allow.
type witness struct {
	fs *guardFS

	syncing storefile.IOLock // taken before writing; commits go on while only this lock is held
	writing storefile.IOLock // guards the fields below

	file     vfs.File  // nil: nothing was written since the start; replaced under both locks
	records  int       // in file
	values   witnessed // set once, after the inspection
	unsynced bool      // a record other than that of a WAL is not durable yet
	unmarked int64     // the synced length of a new manifest that no marker names yet
	buf      [witnessBytes]byte
}

func newWitness(fs *guardFS) *witness {
	return &witness{fs: fs, syncing: make(storefile.IOLock, 1), writing: make(storefile.IOLock, 1)}
}

// record appends a record, without a sync.
func (w *witness) record(s subject, value int64) {
	w.writing.Lock()
	if value <= w.values[s] {
		w.writing.Unlock()
		return
	}
	w.values[s] = value
	fits := w.file != nil && w.records < maxWitnessRecords
	if fits {
		w.records++
		w.unsynced = w.unsynced || s.magic != logMagic
		_, err := w.file.Write(appendWitness(w.buf[:0], s, value))
		w.failOn(err)
	}
	w.writing.Unlock()
	if !fits {
		w.rewrite()
	}
}

// recordManifest records the synced length of a manifest. A new manifest has to wait for its marker.
func (w *witness) recordManifest(number uint64, synced int64) {
	s := subject{manifestMagic, number}
	w.writing.Lock()
	_, marked := w.values[s]
	if !marked {
		w.unmarked = synced
	}
	w.writing.Unlock()
	if marked {
		w.record(s, synced)
	}
}

// manifest returns the number and the synced length of the current manifest.
func (w *witness) manifest() (number uint64, synced int64) {
	w.writing.Lock()
	defer w.writing.Unlock()
	number = w.values.newestManifest()
	return number, w.values[subject{manifestMagic, number}]
}

// recordMarker records a durable marker, whose file is named marker.KIND.SEQUENCE.VALUE.
func (w *witness) recordMarker(base string) {
	if w.values == nil { // the inspection writes a marker again that the file already has
		return
	}
	value := base[strings.LastIndexByte(base, '.')+1:]
	if number, ok := storefile.ManifestNumber(value); ok {
		w.writing.Lock()
		synced := w.unmarked
		w.writing.Unlock()
		w.record(subject{manifestMagic, number}, synced)
	} else if version, err := strconv.ParseInt(value, 10, 64); err == nil {
		w.record(subject{magic: pebbleMagic}, version)
	}
	if w.fs.opened.Load() { // Open syncs once, at its end
		w.sync()
	}
}

// recordFormat records the version that the format file durably has.
func (w *witness) recordFormat(version int) {
	w.record(subject{magic: formatMagic}, int64(version))
	w.sync()
}

// sync makes all records durable, except perhaps those of WALs.
func (w *witness) sync() {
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

// release is called before a file is deleted or reused.
func (w *witness) release(path string) {
	s, recorded := subjectOf(w.fs.PathBase(path))
	if !recorded && !storefile.IsData(path) || w.fs.inCheckpoint(path) {
		return
	}
	if number, _ := w.manifest(); number == 0 {
		return // A first start has failed. A witness file would tell the next one that a manifest is lost.
	}
	w.sync()
	if recorded {
		w.writing.Lock()
		defer w.writing.Unlock()
		delete(w.values, s) // its records stay in the file, where the manifest shows them to be obsolete
	}
}

// releaseLogs is called before a closed store's WALs are deleted. The manifest doesn't call the last of them obsolete.
func (w *witness) releaseLogs() {
	w.writing.Lock()
	maps.DeleteFunc(w.values, func(s subject, _ int64) bool { return s.magic == logMagic })
	w.writing.Unlock()
	w.rewrite()
}

// rewrite durably replaces the file with one that has a record for each subject.
func (w *witness) rewrite() {
	w.syncing.Lock()
	defer w.syncing.Unlock()
	w.writing.Lock()
	defer w.writing.Unlock()
	w.failOn(w.replaceFile())
}

// replaceFile does the work of rewrite. REQUIRES: both locks are held.
func (w *witness) replaceFile() error {
	var records []byte
	for _, s := range w.values.subjects() {
		records = appendWitness(records, s, w.values[s])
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
		err = w.fs.change("sync the directory of", w.path(), func() error { return disk.SyncDir(w.fs, w.fs.e.dir) })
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

func (w *witness) path() string { return w.fs.PathJoin(w.fs.e.dir, witnessFile) }

func (w *witness) failOn(err error) {
	if err != nil {
		w.fs.e.fail(fmt.Errorf("%w: write %s: %w", ErrFailStop, w.path(), err))
	}
}

// close closes the file.
func (w *witness) close() error {
	w.writing.Lock()
	defer w.writing.Unlock()
	if w.file == nil {
		return nil
	}
	return w.file.Close()
}

// furthestWitness gives the largest synced offset that witnesses in b vouch for, of one log.
func furthestWitness(b []byte, number uint64) (synced int64) {
	for {
		i := bytes.Index(b, []byte(logMagic))
		if i < 0 {
			return synced
		}
		if s, value, ok := decodeWitness(b[i:]); ok && s.number == number {
			synced = max(synced, value)
		}
		b = b[i+len(logMagic):]
	}
}
