package load

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/types"
)

const (
	maxKeySlots = 8 << 20 // 64 MiB, for 6,291,456 keys
	slotBytes   = 8
)

var (
	firstKeyBits  = sizes.Vary("load.firstKeyBits", 10, 2)
	firstKeySlots = 1 << firstKeyBits
)

// keySet finds rows whose primary key, as the table stores it, an earlier row has.
//
// It keeps a 64-bit hash of each key. When the slots are full and may not grow, it drops half of the hash space, and
// follows only the other half from then on. So memory is bounded, every repeat that it reports is real (but for a hash
// collision), and repeats that are common anywhere in a large file are still found.
type keySet struct {
	account *budget.Account
	most    int      // slots
	slots   []uint64 // open addressing; 0 is a free slot
	used    int
	shift   uint // only hashes whose top shift bits are zero are followed
	scratch []byte
	last    uint64 // the hash of the last row

	repeats int64
	first   string // describes the first row that repeated a key
}

func newKeySet(account *budget.Account) *keySet {
	most := min(maxKeySlots, account.Limit()/8/slotBytes)
	return &keySet{account: account, most: int(most), slots: make([]uint64, firstKeySlots)}
}

// add records the key of a row, and reports whether an earlier row had it.
func (k *keySet) add(w *row, stmt *statement) bool {
	if k.last = k.hash(w, stmt); k.insert(k.last) {
		return false
	}
	if k.repeats++; k.repeats == 1 {
		k.first = describeKey(w, stmt)
	}
	return true
}

// hash does not depend on the order of the columns, which may differ between the files of one load.
func (k *keySet) hash(w *row, stmt *statement) (sum uint64) {
	for i, c := range stmt.columns {
		if !c.isKey() || w.unset[i] {
			continue
		}
		b := append(k.scratch[:0], c.kind[0], byte(c.position))
		k.scratch = append(b, w.values[i]...)
		if c.isClustering() { // compared by value: the decimals 1.5 and 1.50 are one key
			if key, err := stmt.types[i].AppendKey(k.scratch[:2], w.values[i], false); err == nil {
				k.scratch = key
			}
		}
		sum += xxhash.Sum64(k.scratch)
	}
	return max(sum, 1)
}

func (k *keySet) follows(hash uint64) bool { return hash>>(64-k.shift) == 0 }

// insert returns false if the hash is there already.
func (k *keySet) insert(hash uint64) bool {
	for 4*k.used >= 3*len(k.slots) {
		k.makeRoom()
	}
	return !k.follows(hash) || k.place(hash)
}

func (k *keySet) place(hash uint64) bool {
	mask := uint64(len(k.slots) - 1)
	for i := hash & mask; ; i = (i + 1) & mask {
		switch k.slots[i] {
		case hash:
			return false
		case 0:
			k.slots[i] = hash
			k.used++
			return true
		}
	}
}

// makeRoom doubles the slots, or else halves the hashes that are followed.
func (k *keySet) makeRoom() {
	old, size := k.slots, len(k.slots)
	if 2*size <= k.most && k.account.Charge(int64(size)*slotBytes) == nil {
		size *= 2
	} else {
		k.shift++
	}
	k.slots, k.used = make([]uint64, size), 0
	for _, hash := range old {
		if hash != 0 && k.follows(hash) {
			k.place(hash)
		}
	}
}

func (k *keySet) close() {
	k.account.Release(int64(len(k.slots)-firstKeySlots) * slotBytes)
	k.slots = nil
}

// report returns the repeats since the last report, and what to tell the user.
func (k *keySet) report() (repeats int64, notes []string) {
	if k.repeats > 0 {
		notes = append(notes, fmt.Sprintf("%s overwrote an earlier row with the same primary key; the first is %s",
			formats.Counted(k.repeats, "row"), k.first),
			"to keep all rows, load them into a table with more key columns, or let --create number them")
	}
	if k.shift > 0 {
		notes = append(notes, fmt.Sprintf("there are too many keys to compare all: 1 in %d was checked for repeats, "+
			"so more rows may have overwritten each other", 1<<k.shift))
	}
	repeats, k.repeats = k.repeats, 0
	return repeats, notes
}

func describeKey(w *row, stmt *statement) string {
	var parts []string
	for i, c := range stmt.columns {
		if c.isKey() && !w.unset[i] {
			parts = append(parts, fmt.Sprintf("%s = %.60s", c.name, stmt.types[i].AppendLiteral(nil, w.values[i])))
		}
	}
	return fmt.Sprintf("line %d (%s)", w.line, strings.Join(parts, ", "))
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
	if err := source.use(stmt.types); err != nil {
		return err
	}
	keys := newKeySet(l.o.account)
	defer keys.close()
	for {
		w, bad, err := source.next()
		switch {
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		case bad != nil && bad.reason == finerKey:
			return fmt.Errorf("line %d, column %s: %s", bad.line, bad.column, finerKey)
		case bad == nil && keys.add(w, stmt):
			return fmt.Errorf("the row in %s has the same primary key as an earlier row once stored, and would "+
				"overwrite that row: add a column to --key (%s), or omit --key to number the rows%s",
				keys.first, strings.Join(d.key, ", "), among(d.otherCandidates()))
		}
	}
}

// finerKey is the reason for rejecting a row for which mergesRows holds.
const finerKey = "the column keeps milliseconds and is part of the primary key or a unique index, so a finer time " +
	"could replace another row; round the times first, or load them into a table of a database"

// mergesRows reports whether a value that has lost precision is a time that tells rows apart.
func (c column) mergesRows(t *types.Type) bool {
	return (c.isKey() || c.unique) && t != formats.Microseconds && t.Contains(types.Timestamp)
}
