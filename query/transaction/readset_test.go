package transaction

import (
	"cmp"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const modelTables, modelRows = 2, 4

// rowVersions counts the changes of each row of the model's tables.
type rowVersions [modelTables][modelRows]uint64

// digest changes with any row of a table, because versions only grow.
func (v *rowVersions) digest(id row.StorageID) (sum uint64) {
	for _, version := range v[id] {
		sum += version
	}
	return sum
}

// modelRead is a read as the model remembers it: exactly, and without a bound.
type modelRead struct {
	when    checkTime
	table   row.StorageID
	row     byte
	version uint64
	number  int64
	isScan  bool
}

// readModel drives a read set as a transaction does, beside a plain list of its reads.
type readModel struct {
	set          readSet
	writes       writeSet
	tables       [modelTables]*schema.Table
	serializable bool
	now, began   rowVersions // began is the transaction's snapshot
	snapshots    map[*txn.Snapshot]rowVersions
	reads        []modelRead
	wasFull      [modelTables]bool // the set has had no room for a read of the table
}

func must(t *rapid.T, err error) {
	if err != nil {
		t.Fatal(err)
	}
}

// isCovered follows the rule for a full set, and reports whether the whole table then stands for a read.
func (m *readModel) isCovered(when checkTime, id row.StorageID) bool {
	whole := scanOfAll(m.tables[id], 0)
	switch {
	case when == beforeRound && m.set.get(when, id).whole == nil && m.set.reserve(1):
		return false
	case when == beforeRound:
		whole.number, whole.digest = m.writes.last+1, m.now.digest(id)
	case when == atReservation, when == inRound && !m.serializable:
		return false
	case m.set.hasRoom(1):
		return when == inRound && m.set.get(when, id).whole != nil
	case when == inRound:
		whole.bySnapshot = true
	default:
		whole.since = &txn.Snapshot{}
		m.snapshots[whole.since] = m.now
	}
	m.set.addWhole(when, whole)
	m.wasFull[id] = true
	return true
}

func (m *readModel) read(t *rapid.T) {
	times := []checkTime{beforeRound, inRound, atReservation, atWrite}
	if m.serializable {
		times = times[:2]
	}
	r := modelRead{when: rapid.SampledFrom(times).Draw(t, "when"), number: m.writes.last + 1}
	r.table, r.row = drawRow(t)
	r.version, r.isScan = m.now[r.table][r.row], r.when == inRound && rapid.Bool().Draw(t, "scan")
	if m.serializable && r.when == inRound {
		r.version = m.began[r.table][r.row]
	}
	table, key := m.tables[r.table], []byte{r.row}
	entry := keyRead{key: key, digest: digest{r.version}, number: r.number, bytes: 1}
	switch covered := m.isCovered(r.when, r.table); {
	case r.when == atWrite: // The client's latest read of a row counts.
		replaced := func(old modelRead) bool { return old.when == atWrite && old.table == r.table && old.row == r.row }
		m.reads = slices.DeleteFunc(m.reads, replaced)
		if _, had := m.set.get(atWrite, r.table).selected[string(key)]; had || !covered {
			must(t, m.set.putSelected(table, string(key), selectedRow{columns: columnDigests{0: r.version}}))
		}
	case r.when != inRound:
		must(t, m.set.log(r.when, table, entry))
	case covered:
	case r.isScan:
		page := scan{table: table, stop: &row.Position{Key: key}, digest: r.version, number: r.number, rows: 1, bytes: 1}
		must(t, m.set.addScan(page))
	default:
		p, err := m.writes.touch(table, entry.treeKey)
		must(t, err)
		if p.reads.len() > 0 { // noteRead compares the two reads at once.
			return
		}
		if m.serializable {
			entry.need = strict
		}
		must(t, m.set.pin(p, &pinnedRead{keyRead: entry}))
	}
	m.reads = append(m.reads, r)
}

func drawRow(t *rapid.T) (row.StorageID, byte) {
	return row.StorageID(rapid.IntRange(0, modelTables-1).Draw(t, "table")), rapid.ByteMax(modelRows-1).Draw(t, "row")
}

func (m *readModel) rollBack(t *rapid.T) {
	mark := rapid.Int64Range(0, m.writes.last).Draw(t, "savepoint")
	m.set.rollBackTo(mark, m.serializable)
	m.reads = slices.DeleteFunc(m.reads, func(r modelRead) bool {
		return r.number > mark && r.when != atWrite && (r.when != inRound || !m.serializable)
	})
}

func (m *readModel) share(t *rapid.T) {
	id, _ := drawRow(t)
	if m.serializable {
		t.Skip("a SERIALIZABLE transaction shares no table")
	}
	must(t, m.set.moveToLogs(func(r *pinnedRead) bool { return r.partition.table.Storage == id }))
	for i := range m.reads {
		if r := &m.reads[i]; r.table == id && r.when == inRound && !r.isScan {
			r.when = atReservation
		}
	}
}

func (m *readModel) forget(t *rapid.T) {
	id, _ := drawRow(t)
	when := rapid.SampledFrom([]checkTime{atReservation, inRound, atWrite}).Draw(t, "when")
	whole := m.set.get(when, id).whole
	released := m.set.forget(when, func(other row.StorageID) bool { return other == id })
	if when == atWrite && whole != nil && !slices.Equal(released, []*txn.Snapshot{whole.since}) {
		t.Fatalf("forget returns %d snapshots, want that of table %d", len(released), id)
	}
	m.reads = slices.DeleteFunc(m.reads, func(r modelRead) bool { return r.when == when && r.table == id })
}

// conflicts compares the set with the rows, as the validator does. atWrite, the transaction writes all rows.
func (m *readModel) conflicts(when checkTime, id row.StorageID) (found bool) {
	g, now := m.set.get(when, id), m.now[id]
	for _, r := range g.log {
		found = found || r.digest[values] != now[r.key[0]]
	}
	switch when {
	case beforeRound:
		found = found || g.whole != nil && g.whole.digest != m.now.digest(id)
	case atWrite:
		for i, version := range now {
			seen, had := g.selected[string([]byte{byte(i)})]
			found = found || had && seen.columns[0] != version || !had && g.whole != nil && m.snapshots[g.whole.since][id][i] != version
		}
	case inRound:
		for p := range m.writes.partitions {
			for r := range p.reads.all {
				found = found || p.table.Storage == id && r.digest[values] != now[r.key[0]]
			}
		}
		for _, s := range m.set.roundScans() {
			found = found || s.table.Storage == id && (s.bySnapshot && m.began[id] != now || !s.bySnapshot && s.digest != now[s.stop.Key[0]])
		}
	}
	return found
}

func (m *readModel) check(t *rapid.T) {
	for id := range row.StorageID(modelTables) {
		for when := range atWrite + 1 {
			want := slices.ContainsFunc(m.reads, func(r modelRead) bool {
				return r.when == when && r.table == id && r.version != m.now[id][r.row]
			})
			if got := m.conflicts(when, id); want && !got {
				t.Fatalf("table %d, check %d: a conflict is missed", id, when)
			} else if got && !want && !m.wasFull[id] {
				t.Fatalf("table %d, check %d: a false conflict within the bound", id, when)
			}
		}
	}
	scans, logged, bounded := 0, 0, 0
	for _, g := range m.set.groups {
		if !slices.IsSortedFunc(g.log, func(p, q keyRead) int { return cmp.Compare(p.number, q.number) }) {
			t.Fatal("a log is out of order, so a rollback would cut off the wrong reads")
		}
		scans, bounded = scans+len(g.scans), bounded+len(g.selected)
		if g.when == atReservation {
			logged += len(g.log)
		} else {
			bounded += len(g.log)
		}
	}
	if m.serializable {
		bounded += scans + len(m.set.pinned)
	}
	if bounded > 3 {
		t.Fatalf("%d entries are beyond the bound of three", bounded)
	}
	if s := &m.set; s.scannedRows != scans || s.pageBytes != scans+len(s.pinned) || s.loggedBytes != logged*(entryBytes+2) {
		t.Fatalf("%d scans, %d pinned and %d logged reads count as %d rows, %d and %d bytes",
			scans, len(s.pinned), logged, s.scannedRows, s.pageBytes, s.loggedBytes)
	}
}

func TestAReadSetOfThreeEntriesMissesNoConflict(t *testing.T) {
	defer func(before int) { MaxReadBytes = before }(MaxReadBytes)
	MaxReadBytes = 3 * entryBytes
	rapid.Check(t, func(t *rapid.T) {
		m := &readModel{serializable: rapid.Bool().Draw(t, "serializable"), snapshots: map[*txn.Snapshot]rowVersions{}}
		m.writes.tables = map[row.StorageID]*table{}
		for id := range m.tables {
			m.tables[id] = &schema.Table{Storage: row.StorageID(id)}
		}
		t.Repeat(map[string]func(*rapid.T){
			"read": m.read, "read again": m.read, "read once more": m.read,
			"roll back": m.rollBack, "share": m.share, "forget": m.forget, "": m.check,
			"savepoint": func(*rapid.T) { m.writes.last++ },
			"another client writes": func(t *rapid.T) {
				id, i := drawRow(t)
				m.now[id][i]++
			},
		})
	})
}

func TestTheBoundOfAReadSetFollowsTheNodesMemory(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct{ request, total, bound int64 }{
		{64 * mib, 1 << 40, 16 * mib}, {800 * mib, 1 << 40, 100 * mib}, {8000 * mib, 1 << 40, 256 * mib},
	} {
		pool := &budget.Pool{Request: c.request, Total: c.total}
		s := readSet{memory: pool.Open(), pool: pool}
		if !s.hasRoom(int(c.bound)) || s.hasRoom(int(c.bound)+1) {
			t.Errorf("with %d MiB for a request, the bound is not %d MiB", c.request/mib, c.bound/mib)
		}
	}
	pool := &budget.Pool{Request: 800 * mib, Total: 800 * mib}
	if err := pool.Open().Charge(790 * mib); err != nil {
		t.Fatal(err)
	}
	if s := (readSet{memory: pool.Open(), pool: pool}); !s.hasRoom(16*mib) || s.hasRoom(16*mib+1) {
		t.Error("on a node that is short of memory, the bound is not 16 MiB")
	}
}
