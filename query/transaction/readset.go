package transaction

import (
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// MaxReadBytes bounds the memory of a read set: see readSet.hasRoom. Only tests change it.
var MaxReadBytes = 256 << 20

// minReadBytes is how much memory reads may take however short of memory the node is.
const minReadBytes = 16 << 20

// checkTime says when a read is compared with the cluster.
type checkTime uint8

const (
	beforeRound   checkTime = iota // a locked row for which the round of COMMIT has no room
	atReservation                  // a large transaction's read of a table that it shares: see sharing.go
	inRound                        // a read that a write is decided from, of a locked row, or under SERIALIZABLE
	atWrite                        // a row that a query has selected by key at READ COMMITTED: see lostupdate.go
)

// readSet is the digests of what a transaction has read. It does no I/O: reads.go and lostupdate.go fill it, and the
// validator compares it with the cluster. The Buffer's mutex guards it.
//
// Invariants:
//  1. A read that the transaction depends on has an entry, or its group has an earlier state of the whole table. So the
//     bound can add a conflict, but never hides one.
//  2. Lists are in the order of their numbers, so a rollback cuts off their ends.
//  3. The trees partition.reads are an index of pinned, and only the set changes them.
type readSet struct {
	memory *budget.Account
	pool   *budget.Pool

	pinned []*pinnedRead  // the reads by key that are checked inRound
	room   [4]*pinnedRead // spares a small transaction the allocation of pinned
	groups []readGroup    // all other reads

	// bounded is the memory that counts towards the bound. The reads of written rows and of rows with a lock of their
	// own don't count, because the limits of the round and of row locks hold for them.
	bounded     int
	postponed   int // the bound is at least this, since a snapshot could not be taken
	loggedBytes int // the memory of the reads that are checked atReservation
	pageBytes   int // the size of the pages that the round reads again
	scannedRows int // the rows of scans
}

// readGroup is reads of one table that are checked at the same time.
type readGroup struct {
	table    *schema.Table
	when     checkTime
	log      []keyRead              // beforeRound and atReservation. Nothing looks these reads up
	scans    []scan                 // inRound
	selected map[string]selectedRow // atWrite, by selectedKey
	whole    *scan                  // an earlier state of the table, which stands for the later reads without an entry; or nil
}

// keyRead is a read of one partition.
type keyRead struct {
	treeKey
	window  window
	digest  digest
	columns columnDigests // under FOR KEY SHARE those of the keys, which take the place of digest; otherwise nil
	number  int64         // of the next write
	bytes   int           // of its page
	unknown row.ColumnID  // see hasher.unknown
	depends aspect        // the last one that must not change
	need    need          // the highest so far
	stops   bool          // a limit has ended its page
}

// cost returns the memory of a logged read and of its row's lock.
func (r *keyRead) cost() int {
	const sliceBytes = 48 // beside its keys
	bytes := entryBytes + 2*len(r.key)
	for i := 0; i < len(r.window) && !r.window.isOnlyRow(); i++ {
		bytes += sliceBytes + len(r.window[i].Start) + len(r.window[i].End)
	}
	return bytes
}

// pinnedRead is a keyRead that is checked inRound.
type pinnedRead struct {
	keyRead
	name      []byte // its key in partition.reads
	partition *partition
	kept      keptRow
}

// scan is one page of a read of a token range, or all of a table.
type scan struct {
	table  *schema.Table
	spec   storeapi.ReadSpec
	stop   *row.Position
	digest uint64
	rows   int
	bytes  int
	number int64 // of the next write

	// The scan of a whole table may have a snapshot in place of its digest.
	bySnapshot bool          // inRound: the transaction's
	since      *txn.Snapshot // atWrite: its own
	takenAt    int64         // a timestamp from after since was taken
}

// scanOfAll returns the scan of a whole table, without a digest.
func scanOfAll(t *schema.Table, number int64) scan {
	all := vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}
	return scan{table: t, spec: storeapi.ReadSpec{Storage: t.Storage, Range: all}, number: number}
}

// selectedRow is what the client has seen of a row.
type selectedRow struct {
	columns columnDigests
	unknown row.ColumnID // see hasher.unknown
}

// hasRoom reports whether some more bytes are within the bound, which is an eighth of a request's memory.
func (s *readSet) hasRoom(more int) bool {
	total := s.bounded + more
	if total <= max(s.postponed, min(minReadBytes, MaxReadBytes)) {
		return true
	}
	return total <= MaxReadBytes && int64(total) <= s.memory.Limit()/8 && !s.pool.Crowded()
}

// reserve pays for some reads that are checked beforeRound, and reports whether they are within the bound.
func (s *readSet) reserve(reads int) bool {
	fits := s.hasRoom(entryBytes*reads) && charge(s.memory, entryBytes*reads) == nil
	if fits {
		s.bounded += entryBytes * reads
	}
	return fits
}

func (s *readSet) find(when checkTime, id row.StorageID) int {
	return slices.IndexFunc(s.groups, func(g readGroup) bool { return g.when == when && g.table.Storage == id })
}

// get returns a group, which the caller must not change. If there is none, its table is nil.
func (s *readSet) get(when checkTime, id row.StorageID) readGroup {
	if i := s.find(when, id); i >= 0 {
		return s.groups[i]
	}
	return readGroup{}
}

// open returns a group, and adds it if it is new. The pointer is valid until a group is added or removed.
func (s *readSet) open(when checkTime, t *schema.Table) *readGroup {
	i := s.find(when, t.Storage)
	if i < 0 {
		i, s.groups = len(s.groups), append(s.groups, readGroup{table: t, when: when})
	}
	return &s.groups[i]
}

// addWhole is the way out of a full set. If the group has a state of its table already, that earlier one stays.
func (s *readSet) addWhole(when checkTime, w scan) {
	g := s.open(when, w.table)
	if w.bySnapshot { // The transaction's snapshot is from before the earlier scans too.
		s.cut(g, 0)
	}
	g.whole = cmp.Or(g.whole, &w)
}

// pin adds a read of a partition that has none of its name.
func (s *readSet) pin(p *partition, r *pinnedRead) error {
	bytes := entryBytes + 2*len(r.name) + columnBytes*len(r.columns)
	if err := charge(s.memory, bytes); err != nil {
		return err
	}
	if r.need == strict {
		s.bounded += bytes
	}
	if s.pinned == nil {
		s.pinned = s.room[:0]
	}
	r.partition, r.treeKey = p, p.treeKey
	p.reads.put(treeKey{key: r.name}, r)
	s.pinned, s.pageBytes = append(s.pinned, r), s.pageBytes+r.bytes
	return nil
}

// unpin removes the pinned reads for which goes is true, from a place in their list on.
func (s *readSet) unpin(from int, goes func(*pinnedRead) bool) {
	left := slices.DeleteFunc(s.pinned[from:], func(r *pinnedRead) bool {
		if !goes(r) {
			return false
		}
		r.partition.reads.remove(treeKey{key: r.name})
		s.pageBytes -= r.bytes
		return true
	})
	s.pinned = s.pinned[:from+len(left)]
}

// addScan adds a scan's page, or fails with an overflow if the round could not repeat it.
func (s *readSet) addScan(page scan) error {
	g := s.open(inRound, page.table)
	if slices.ContainsFunc(g.scans, page.repeats) {
		return nil
	}
	if s.scannedRows+page.rows > MaxScannedRows || s.pageBytes+page.bytes > MaxBytes {
		return overflow("scan at most %d rows and %d bytes under SERIALIZABLE", MaxScannedRows, MaxBytes)
	}
	if err := charge(s.memory, 2*entryBytes); err != nil {
		return err
	}
	g.scans, s.bounded = append(g.scans, page), s.bounded+2*entryBytes
	s.scannedRows, s.pageBytes = s.scannedRows+page.rows, s.pageBytes+page.bytes
	return nil
}

// roundScans returns all scans that the round repeats.
func (s *readSet) roundScans() (list []scan) {
	for _, g := range s.groups {
		list = append(list, g.scans...)
		if g.when == inRound && g.whole != nil {
			list = append(list, *g.whole)
		}
	}
	return list
}

// log adds a read that is checked beforeRound or atReservation. The first kind has paid for its memory with its lock.
func (s *readSet) log(when checkTime, t *schema.Table, r keyRead) error {
	g := s.open(when, t)
	if g.whole != nil {
		return nil
	}
	if len(g.log) == cap(g.log) { // append would copy a long log five times over.
		g.log = slices.Grow(g.log, len(g.log))
	}
	g.log = append(g.log, r)
	if when == beforeRound {
		return nil
	}
	s.loggedBytes += r.cost()
	return charge(s.memory, r.cost())
}

// moveToLogs has some pinned reads checked atReservation instead. It moves all of them even if memory runs out.
func (s *readSet) moveToLogs(moves func(*pinnedRead) bool) (err error) {
	s.unpin(0, func(r *pinnedRead) bool {
		if !moves(r) {
			return false
		}
		err = cmp.Or(err, s.log(atReservation, r.partition.table.Table, r.keyRead))
		return true
	})
	for _, g := range s.groups {
		slices.SortStableFunc(g.log, func(p, q keyRead) int { return cmp.Compare(p.number, q.number) })
	}
	return err
}

// putSelected adds or replaces the entry of a row that is checked atWrite.
func (s *readSet) putSelected(t *schema.Table, key string, now selectedRow) error {
	g, more := s.open(atWrite, t), entryBytes+len(key)+columnBytes*len(now.columns)
	if old, had := g.selected[key]; had {
		more = columnBytes * (len(now.columns) - len(old.columns))
	} else if g.selected == nil {
		g.selected = map[string]selectedRow{}
	}
	g.selected[key], s.bounded = now, s.bounded+more
	if more < 0 {
		s.memory.Release(int64(-more))
		return nil
	}
	return charge(s.memory, more)
}

// cut removes a group's reads after a savepoint, other than those that are checked atWrite.
func (s *readSet) cut(g *readGroup, mark int64) {
	for i := firstAfter(g.log, mark); i < len(g.log) && g.when == atReservation; i++ {
		s.loggedBytes -= g.log[i].cost()
		s.memory.Release(int64(g.log[i].cost()))
	}
	for _, page := range g.scans[firstAfter(g.scans, mark):] {
		s.scannedRows, s.pageBytes = s.scannedRows-page.rows, s.pageBytes-page.bytes
	}
	g.log, g.scans = cutAfter(g.log, mark), cutAfter(g.scans, mark)
	if len(g.log) == 0 {
		g.log = nil
	}
	if g.whole != nil && g.whole.number > mark {
		g.whole = nil
	}
}

// rollBackTo removes the reads after a savepoint. Those that are checked atWrite stay, because the client has seen
// them. Under SERIALIZABLE, so do those of the round.
func (s *readSet) rollBackTo(mark int64, serializable bool) {
	for i := range s.groups {
		if g := &s.groups[i]; g.when < inRound || g.when == inRound && !serializable {
			s.cut(g, mark)
		}
	}
	if !serializable {
		s.unpin(firstAfter(s.pinned, mark), func(*pinnedRead) bool { return true })
	}
}

// forget removes the reads of some tables that are checked at one time. The caller releases the snapshots that it returns.
func (s *readSet) forget(when checkTime, goes func(row.StorageID) bool) (snapshots []*txn.Snapshot) {
	if when == inRound {
		s.unpin(0, func(r *pinnedRead) bool { return goes(r.partition.table.Storage) })
	}
	s.groups = slices.DeleteFunc(s.groups, func(g readGroup) bool {
		if g.when != when || !goes(g.table.Storage) {
			return false
		}
		if g.whole != nil && g.whole.since != nil {
			snapshots = append(snapshots, g.whole.since)
		}
		s.cut(&g, 0)
		return true
	})
	return snapshots
}

func everyTable(row.StorageID) bool { return true }
