package load

import (
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/types"
)

// digest has the hashes of a row's parts, as the table stores them. They don't depend on the order of the columns.
type digest struct {
	partition, key, statics, values uint64
	hasStatics                      bool // the file has static columns
}

func (s *statement) digest(w *row) (d digest) {
	for i := range s.columns {
		c, value := &s.columns[i], w.values[i]
		if d.hasStatics = d.hasStatics || c.kind == "static"; w.unset[i] || w.null[i] {
			continue
		}
		if c.isClustering() { // compared by value: the decimals 1.5 and 1.50 are one key
			if key, err := s.types[i].AppendKey(s.scratch[:0], value, false); err == nil {
				value, s.scratch = key, key
			}
		}
		if c.salt == 0 {
			c.salt = xxhash.Sum64String(c.name) | 1
		}
		hash := xxhash.Sum64(value) * c.salt
		switch {
		case c.kind == "regular":
			d.values += hash
		case c.kind == "static":
			d.statics += hash
		case c.kind == "partition_key":
			d.partition += hash
			fallthrough
		case c.isKey():
			d.key += hash
		}
	}
	return d
}

// A keySet has keyBuckets by the top byte of a key's hash. An entry is | key u64 | values u64 | place u64 |, and a place
// is the index of a file above the lineBits of a line.
const keyBuckets, entryBytes, lineBits = 256, 24, 40

// Without room for the file, a bucket keeps up to spareEntries in memory, which is 192 MiB for all.
const spareEntries = 32 << 10

var (
	blockEntries = sizes.Vary("load.blockEntries", 2048, 1)  // of a bucket, in memory; 12 MiB for all
	comparedKeys = sizes.Vary("load.comparedKeys", 1<<20, 4) // in memory at a time
)

// keySet finds the lines that replace another line's values, in bounded memory. Full blocks go to a temporary file.
type keySet struct {
	account *budget.Account
	spool   formats.Spool

	tails  [keyBuckets][]byte
	blocks [keyBuckets][]int64 // offsets in file
	file   formats.SpoolFile
	size   int64
	noRoom error // the file takes no more blocks
	err    error // entries are lost
}

// fit lowers a count of things, so that they take at most a sixteenth of the request's memory.
func (k *keySet) fit(count int, bytesEach int64) int {
	return int(max(1, min(int64(count), k.account.Limit()/16/bytesEach)))
}

func (k *keySet) blockBytes() int { return entryBytes * k.fit(blockEntries, entryBytes*keyBuckets) }

func (k *keySet) add(key, values uint64, file int, line int64) {
	tail, le := &k.tails[key>>56], binary.LittleEndian
	*tail = le.AppendUint64(le.AppendUint64(le.AppendUint64(*tail, key), values), uint64(file)<<lineBits|uint64(line))
	if len(*tail) < k.blockBytes() {
		return
	}
	if k.file == nil && k.noRoom == nil {
		k.file, k.noRoom = k.spool.CreateOptional()
	}
	if k.noRoom == nil {
		_, k.noRoom = k.file.Write(*tail)
	}
	if k.noRoom == nil {
		k.blocks[key>>56] = append(k.blocks[key>>56], k.size)
		*tail, k.size = (*tail)[:0], k.size+int64(len(*tail))
	} else if len(*tail) > entryBytes*k.fit(spareEntries, entryBytes*keyBuckets) {
		*tail, k.err = nil, k.noRoom
	}
}

// conflicts counts the lines that differ from the last line with their key. It returns the first of them and that line.
func (k *keySet) conflicts() (count int64, first, earlier uint64, err error) {
	first, le := math.MaxUint64, binary.LittleEndian
	last, block := map[uint64][2]uint64{}, make([]byte, k.blockBytes())
	for bucket, offsets := range k.blocks {
		passes := uint64(1 + len(offsets)*len(block)/entryBytes/k.fit(comparedKeys, 2*entryBytes))
		for pass := range passes {
			clear(last)
			for i := 0; i <= len(offsets) && k.err == nil; i++ {
				entries := k.tails[bucket]
				if i < len(offsets) {
					_, k.err = k.file.ReadAt(block, offsets[i])
					entries = block
				}
				for e := range slices.Chunk(entries, entryBytes) {
					key, values, place := le.Uint64(e), le.Uint64(e[8:]), le.Uint64(e[16:])
					if key>>16%passes != pass {
						continue
					}
					if old, ok := last[key]; ok && old[0] != values {
						if count++; place < first {
							first, earlier = place, old[1]
						}
					}
					last[key] = [2]uint64{values, place}
				}
			}
		}
	}
	if k.err != nil {
		err = fmt.Errorf("the temporary file for finding repeated keys: %w; make room in TMPDIR, or pass --overwrite", k.err)
	}
	return count, first, earlier, err
}

// report adds the conflicts to the summary of a complete load.
func (k *keySet) report(s *Summary, files []string) error {
	count, first, earlier, err := k.conflicts()
	if err != nil {
		return fmt.Errorf("the rows are loaded, but may have overwritten each other: %w", err)
	}
	line := func(place uint64) string {
		if len(files) > 1 {
			return fmt.Sprintf("line %d of %s", place%(1<<lineBits), files[place>>lineBits])
		}
		return fmt.Sprint("line ", place)
	}
	if s.Overwritten = count; count > 0 {
		s.Notes = append(s.Notes, fmt.Sprintf("%s overwrote other values with the same primary key: first, %s replaced %s. If "+
			"that is meant, pass --overwrite. To keep all rows, load them into a table with more key columns, or let --create number them",
			formats.Counted(count, "row"), line(first), line(earlier)))
	}
	return nil
}

func (k *keySet) close() {
	if k.file != nil {
		_ = k.file.Close() // Nothing in it is needed any more.
	}
}

// checkKey reads the file once more, and refuses the key of a new table if two rows would be stored under one key.
func (l *loader) checkKey(f *formats.File, d *design) error {
	again, done, err := f.Reopen()
	if again == nil {
		return err
	}
	defer done()
	source := newSource(&l.o, again)
	columns, _, err := source.begin(slices.Clone(d.columns))
	if err != nil {
		return err
	}
	stmt := &statement{columns: columns, types: d.typesOf(columns)}
	keys := keySet{account: l.o.account, spool: l.o.Spool}
	defer keys.close()
	err = source.use(stmt.types)
	for number := uint64(0); err == nil; number++ {
		w, bad, readErr := source.next()
		if err = readErr; bad != nil && bad.Reason == finerKey {
			return fmt.Errorf("line %d, column %s: %s", bad.Line, bad.Column, finerKey)
		}
		if w != nil && !l.o.Overwrite {
			keys.add(stmt.digest(w).key, number, 0, w.line)
		}
	}
	if err != io.EOF {
		return err
	}
	count, first, earlier, err := keys.conflicts()
	if err != nil || count == 0 {
		return err
	}
	return fmt.Errorf("the row in line %d has the same primary key as an earlier row (line %d) once stored, and would "+
		"overwrite that row: add a column to --key (%s), pass --overwrite, or omit --key to number the rows%s",
		first, earlier, strings.Join(d.key, ", "), among(d.otherCandidates()))
}

// finerKey is the reason for rejecting a row for which mergesRows holds.
const finerKey = "the column keeps milliseconds and is part of the primary key or a unique index, so a finer time " +
	"could replace another row; round the times first, or load them into a table of a database"

// mergesRows reports whether a value that has lost precision is a time that tells rows apart.
func (c column) mergesRows(t *types.Type) bool {
	return (c.isKey() || c.unique) && t != formats.Microseconds && t.Contains(types.Timestamp)
}
