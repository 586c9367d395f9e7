package transaction

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// MaxLockLogBytes bounds the memory of the reads of rows that only their table's lock protects. Only tests change it.
var MaxLockLogBytes = 256 << 20

// lockLog has the locked rows for which the round of COMMIT has no room. COMMIT validates them just before its round.
// It is safe for concurrent use.
//
// A row's lock has paid for the memory of its read. Rows under a table lock are charged here, and beyond a bound one
// digest of their whole table stands for them. Only a writer that takes no locks can change that digest.
type lockLog struct {
	b *Buffer

	mu     sync.Mutex
	tables map[row.StorageID]*lockedTable
	bytes  int // charged for rows under table locks
}

type lockedTable struct {
	table *schema.Table
	reads readLog
	whole *scan // from before all locked reads that are not in reads, or nil
}

// of REQUIRES: mu is held.
func (l *lockLog) of(t *schema.Table) *lockedTable {
	if l.tables == nil {
		l.tables = map[row.StorageID]*lockedTable{}
	}
	if l.tables[t.Storage] == nil {
		l.tables[t.Storage] = &lockedTable{table: t}
	}
	return l.tables[t.Storage]
}

// add remembers the read of a locked row.
func (l *lockLog) add(t *schema.Table, r loggedRead) {
	r.number = l.b.lastWrite() + 1
	l.mu.Lock()
	defer l.mu.Unlock()
	if known := l.of(t); known.whole == nil {
		known.reads = append(known.reads, r)
	}
}

// addPage is add for the page of such a read.
func (l *lockLog) addPage(r *coordinator.ReadRequest, page []byte, how need) error {
	read, hasRows, err := l.b.validator.loggedReadOf(r, page, how)
	if hasRows {
		l.add(r.Table, read)
	}
	return err
}

// expect comes before some rows are read under the lock of their table.
func (l *lockLog) expect(ctx context.Context, t *schema.Table, rows int) (err error) {
	b, number := l.b, l.b.lastWrite()+1
	l.mu.Lock()
	known, bytes := l.of(t), entryBytes*rows
	covered := known.whole != nil
	fits := !covered && int64(l.bytes+bytes) <= min(int64(MaxLockLogBytes), b.memory.Limit()/8) && b.Charge(bytes) == nil
	if fits {
		l.bytes += bytes
	}
	l.mu.Unlock()
	if covered || fits {
		return nil
	}
	all := storeapi.ReadSpec{Storage: t.Storage, Range: vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}}
	whole := &scan{table: t, spec: all, number: number}
	if whole.digest, err = b.validator.digestOf(ctx, whole, nil); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	known.whole = whole
	return nil
}

// rollBackTo forgets the rows that were locked after a savepoint.
func (l *lockLog) rollBackTo(mark int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, t := range l.tables {
		if t.reads = cutAfter(t.reads, mark); t.whole != nil && t.whole.number > mark {
			t.whole = nil
		}
	}
}

// validate fails if one of the rows has changed since it was locked.
func (l *lockLog) validate(ctx context.Context) error {
	var tables []lockedTable
	l.mu.Lock()
	for _, id := range slices.Sorted(maps.Keys(l.tables)) {
		tables = append(tables, *l.tables[id])
	}
	l.mu.Unlock()
	for _, t := range tables {
		if _, exists := l.b.Schema.current(t.table.Storage); !exists {
			continue
		}
		err := l.b.validator.validateLog(ctx, t.table, t.reads)
		if err == nil && t.whole != nil {
			err = l.b.validator.rescan(ctx, t.whole)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
