package purge

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// ErrOutdated says that a data directory is a copy from before a purge: it may hold rows whose deletions are gone everywhere else.
var ErrOutdated = errors.New("this data directory is older than the cluster's last purge of deletions")

// ledger is what a node keeps of purging. It is one system entry:
//
//	| version u8 = 1 | msgpack: [[storage id, since, witnessed, [[from, until, oldest], …]], …] |
type ledger map[row.StorageID]*account

const (
	ledgerKey = "purge"
	version   = 1 // of the ledger and of messages
)

// account is one table's. Times are µs.
type account struct {
	Table     row.StorageID
	Since     int64 // this node has watched its writes
	Witnessed int64 // the newest horizon up to which this directory holds all that its ranges' other owners do
	Marks     []mark
}

// mark is the oldest timestamp that clients wrote in a span of time.
type mark struct{ From, Until, Oldest int64 }

// marksPerGrace is how many spans a grace is cut into, and how many rounds it has at most.
const marksPerGrace = 8

func (a *account) note(now, grace, oldest int64) {
	if n := len(a.Marks); n > 0 && now-a.Marks[n-1].From < grace/marksPerGrace {
		a.Marks[n-1].Until, a.Marks[n-1].Oldest = now, min(oldest, a.Marks[n-1].Oldest)
		return
	}
	a.Marks = append(a.Marks, mark{now, now, oldest})
}

// limit is how far the horizon may go: a grace below now, and below all that clients wrote in the last one.
func (a *account) limit(now, grace int64) int64 {
	a.Marks = slices.DeleteFunc(a.Marks, func(m mark) bool { return m.Until < now-grace })
	for _, m := range a.Marks {
		now = min(now, m.Oldest)
	}
	return max(now, row.NoDeletion+grace) - grace
}

func encode(v any) []byte {
	buf := bytes.NewBuffer([]byte{version})
	e := msgpack.NewEncoder(buf)
	e.UseArrayEncodedStructs(true)
	_ = e.Encode(v) // numbers, texts and lists of them, into memory
	return buf.Bytes()
}

func decode(b []byte, into any) error {
	if len(b) == 0 || b[0] != version {
		return fmt.Errorf("purge: %w", row.ErrVersion)
	}
	return msgpack.Unmarshal(b[1:], into)
}

func loadLedger(s System) (ledger, error) {
	var list []account
	raw, err := s.GetSystem(ledgerKey)
	if err == nil && raw != nil {
		err = decode(raw, &list)
	}
	l := ledger{}
	for i := range list {
		l[list[i].Table] = &list[i]
	}
	return l, err
}

// store writes the ledger if it has changed. That syncs all that was written before, whatever commitlog_sync says.
func (p *Purger) store() error {
	p.storing.Lock()
	defer p.storing.Unlock()
	p.mu.Lock()
	if !p.mu.dirty {
		p.mu.Unlock()
		return nil
	}
	var list []*account
	for _, id := range slices.Sorted(maps.Keys(p.mu.ledger)) {
		list = append(list, p.mu.ledger[id])
	}
	raw := encode(list)
	p.mu.dirty = false
	p.mu.Unlock()
	err := p.System.PutSystem(storage.Pair{Key: ledgerKey, Value: raw})
	if err != nil {
		p.mu.Lock()
		p.mu.dirty = true
		p.mu.Unlock()
	}
	return err
}

// watch follows the schema, and notes what clients wrote with old timestamps.
func (p *Purger) watch(st *metalog.State) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.Now()
	backdated := p.Node.Backdated(now - p.Interval.Microseconds()/2)
	for _, t := range tablesOf(st) {
		if p.mu.ledger[t.Storage] == nil {
			p.mu.ledger[t.Storage], p.mu.dirty = &account{Table: t.Storage, Since: now, Witnessed: row.NoDeletion}, true
		}
		if p.mu.tables[t.Storage] == nil {
			p.mu.tables[t.Storage] = &table{census: storage.Census{Due: row.Never}, swept: row.NoDeletion, countAt: now + p.Interval.Microseconds()/2}
		}
		if oldest, ok := backdated[t.Storage]; ok && oldest < p.mu.looked-p.grace(t)/2 && !fault.Planted("purge/backdated-writes-unheeded") {
			p.mu.ledger[t.Storage].note(now, p.grace(t), oldest)
			p.mu.dirty = true
		}
	}
	p.mu.looked = now
	for id := range p.mu.ledger {
		if _, ok := st.Catalog.TableByStorage(id); !ok && id <= st.Catalog.Highest {
			delete(p.mu.ledger, id)
			delete(p.mu.tables, id)
		}
	}
}

// Outdated gives ErrOutdated where a state has an agreement that this member took part in, and its directory doesn't know of it.
func Outdated(s System, self vnodes.HostID, st *metalog.State) error {
	m, member := st.Member(self)
	if !member || fault.Planted("purge/old-directory-serves") {
		return nil
	}
	l, err := loadLedger(s)
	if err != nil {
		return err
	}
	for _, t := range tablesOf(st) {
		if h, a := st.Horizons.Of(t.Storage), l[t.Storage]; m.Joined < h.Epoch && (a == nil || a.Witnessed < h.Agreed) {
			return fmt.Errorf("%w, of %s.%s, and would bring deleted rows back", ErrOutdated, t.Keyspace, t.Name)
		}
	}
	return nil
}
