package sim

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/node/harness/damage"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// This file draws and injects the faults of TestDamageOnAgedStores.

const zeroSector damage.Op = "zero a sector"

const (
	sectorBytes = 512

	systemPrefix = "\x00\x00\x00\x00" // the storage id of system entries
	storageBytes = len(systemPrefix)
	tokenEnd     = storageBytes + 8
)

// agedFault is damage to one file.
type agedFault struct {
	machine  int
	file     *damage.Layout
	blocks   []*damage.Block // those that have changed
	metadata bool            // other bytes have changed, such as an index
}

// holdsRows reports whether a file is an SSTable or a blob file without system entries.
func holdsRows(l *damage.Layout) bool {
	return l.Bounds.First != "" && !strings.HasPrefix(l.Bounds.First, systemPrefix)
}

// overlap compares two ranges of keys by their first bytes.
func overlap(a, b damage.KeyRange, bytes int) bool {
	cut := func(key string) string { return key[:min(len(key), bytes)] }
	return cut(a.First) <= cut(b.Last) && cut(b.First) <= cut(a.Last)
}

// injectFaults damages one or two files. layouts returns a machine's files as they were before any damage.
func (r *agedRun) injectFaults(layouts func(*machine) []*damage.Layout) {
	m := pick(r.random, r.machines...)
	r.injectAny(m, layouts(m))
	first, choice := r.faults[0], r.random.IntN(10)
	if choice < 3 {
		return
	}
	if n := len(r.machines); choice < 8 && n > 1 && first.blocks != nil && holdsRows(first.file) {
		other := r.machines[(m.i+r.random.IntN(n-1))%n]
		if r.injectOverlapping(other, layouts(other), first.blocks[0].Bounds) {
			return
		}
	}
	m = pick(r.random, r.machines...)
	r.injectAny(m, layouts(m))
}

func (r *agedRun) injectOverlapping(m *machine, layouts []*damage.Layout, keys damage.KeyRange) bool {
	for _, i := range r.random.Perm(len(layouts)) {
		for _, j := range r.random.Perm(len(layouts[i].Blocks)) {
			if b := layouts[i].Blocks[j]; holdsRows(layouts[i]) && overlap(b.Bounds, keys, tokenEnd) {
				r.injectInto(m, layouts[i], b)
				return true
			}
		}
	}
	return false
}

func (r *agedRun) injectAny(m *machine, layouts []*damage.Layout) {
	var files []*damage.Layout
	for len(files) == 0 {
		kind, rows := damage.SSTable, true
		switch n := r.random.IntN(20); {
		case n < 1:
			kind, rows = damage.Manifest, false
		case n < 3:
			kind, rows = damage.WAL, false
		case n < 5:
			rows = false
		case n < 9:
			kind = damage.Blob
		}
		files = slices.DeleteFunc(slices.Clone(layouts), func(l *damage.Layout) bool {
			info, err := m.disk.mu.mem.Stat(l.Path) // the first fault may have removed or truncated it
			return l.Kind != kind || holdsRows(l) != rows || l.Size == 0 || err != nil || info.Size() < l.Size
		})
	}
	l := pick(r.random, files...)
	switch n := r.random.IntN(10); {
	case n == 0:
		r.injectAt(m, l, pick(r.random, damage.Delete, damage.Truncate), r.random.Int64N(l.Size))
	case l.Blocks == nil:
		r.injectAt(m, l, damage.Flip, r.random.Int64N(l.Size))
	case n == 1 && l.Kind != damage.WAL: // the footer, or anything behind the data
		tail := l.Size - l.Blocks[len(l.Blocks)-1].End
		r.injectAt(m, l, damage.Flip, l.Size-1-r.random.Int64N(pick(r.random, tail, tail, 32)))
	default:
		r.injectInto(m, l, pick(r.random, l.Blocks...))
	}
}

// injectInto damages a block. Most flips are near its start, because each failed read costs Pebble a search for the bit.
func (r *agedRun) injectInto(m *machine, l *damage.Layout, b *damage.Block) {
	op, within := damage.Flip, min(b.End-b.Start, 100)
	if r.random.IntN(5) == 0 {
		op, within = pick(r.random, damage.Flip, zeroSector, zeroSector), b.End-b.Start
	}
	r.injectAt(m, l, op, b.Start+r.random.Int64N(within))
}

func (r *agedRun) injectAt(m *machine, l *damage.Layout, op damage.Op, at int64) {
	if l.Kind == damage.WAL || l.Kind == damage.Manifest || r.random.IntN(5) == 0 { // only a start reads those two
		m.crash(disk.Cut{Keep: 100})
	}
	fs := m.disk.mu.mem
	before, err := damage.Read(fs, l.Path)
	r.succeed(err)
	after := bytes.Clone(before)
	switch op {
	case damage.Flip:
		after[at] ^= 1 << r.random.IntN(8)
		err = overwrite(fs, l.Path, after)
	case zeroSector:
		at -= at % sectorBytes
		clear(after[at:min(at+sectorBytes, l.Size)])
		err = overwrite(fs, l.Path, after)
	default:
		_, err = op.Apply(fs, l.Path, float64(at)/float64(l.Size))
		after, _ = damage.Read(fs, l.Path) // nothing, if the file is deleted
	}
	r.succeed(err)
	changed := func(start, end int64) bool {
		return end > int64(len(after)) || !bytes.Equal(before[start:end], after[start:end])
	}
	f, end := agedFault{machine: m.i, file: l}, int64(0)
	for _, b := range l.Blocks {
		if changed(b.Start, b.End) {
			f.blocks = append(f.blocks, b)
		}
		f.metadata, end = f.metadata || changed(end, b.Start), b.End
	}
	f.metadata = f.metadata || changed(end, l.Size)
	r.faults = append(r.faults, f)
	r.note("FAULT on machine %d (running: %t): %s at %d of %d in %s (L%d); %s",
		m.i, m.alive() != nil, op, at, l.Size, l.Path, l.Level, r.describe(f))
}

// overwrite changes a file in place, so that a running node sees the change.
func overwrite(fs disk.FS, path string, content []byte) error {
	f, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(content, 0)
	return errors.Join(err, f.Sync(), f.Close())
}

// describe counts the damaged entries by table. Indexes appear by their storage ids.
func (r *agedRun) describe(f agedFault) string {
	entries := map[string]int{}
	for _, b := range f.blocks {
		if b.Deletions != nil {
			entries["range deletions"] += len(b.Deletions)
		}
		for _, key := range b.Keys {
			name := fmt.Sprintf("%x", strings.TrimLeft(key[:storageBytes], "\x00"))
			if name == "" {
				name = fmt.Sprintf("system %.5q", key[storageBytes+1:])
			}
			for _, t := range agedTables {
				if strings.HasPrefix(key, r.keysOf(t).First) {
					name = t.name
				}
			}
			entries[name]++
		}
	}
	return fmt.Sprintf("file of rows: %t, metadata: %t, %d of %d blocks, entries: %v",
		holdsRows(f.file), f.metadata, len(f.blocks), len(f.file.Blocks), entries)
}

// keysOf returns the storage id of a table, as a range for overlap.
func (r *agedRun) keysOf(t agedTable) damage.KeyRange {
	id := r.rows[agedRowID{table: t.name}].key[:storageBytes]
	return damage.KeyRange{First: id, Last: id}
}
