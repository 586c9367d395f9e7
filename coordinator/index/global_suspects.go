package index

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Paxos rounds and lookups nominate the entries that they see becoming or being stale, so that those need not wait for
// a sweep. A nomination may be wrong or lost, because removeStale decides, and a sweep finds the rest.

// maxSuspectBytes bounds the nominated entries. Each counts as its keys and suspectOverhead.
var maxSuspectBytes = sizes.Vary("index.maxSuspectBytes", 8<<20, 4<<10)

const suspectOverhead = 160

// Suspects are nominated entries, by the storage id of their index and then by their keys.
type Suspects map[row.StorageID]map[string]entry

type nominations struct {
	first chan struct{} // has capacity 1

	mu       sync.Mutex
	suspects Suspects
	bytes    int
}

func (n *nominations) add(x *schema.Index, key []byte, at *row.Position) {
	name := string(appendEntry(slices.Clip(key), at))
	n.mu.Lock()
	defer n.mu.Unlock()
	if _, known := n.suspects[x.Storage][name]; known || n.bytes >= maxSuspectBytes {
		return
	}
	if n.suspects == nil {
		n.suspects = Suspects{}
		background.Signal(n.first)
	}
	if n.suspects[x.Storage] == nil {
		n.suspects[x.Storage] = map[string]entry{}
	}
	n.suspects[x.Storage][name] = entry{key: key, row: *at.Clone()}
	n.bytes += 2*len(name) + suspectOverhead
}

// TakeSuspects returns the entries that were nominated since its last call, and a channel that announces the next.
func (c *Coordinator) TakeSuspects() (Suspects, <-chan struct{}) {
	n := &c.nominated
	n.mu.Lock()
	defer n.mu.Unlock()
	taken := n.suspects
	n.suspects, n.bytes = nil, 0
	return taken, n.first
}

// NoteReplaced nominates the entries that a mutation takes from the rows of a page of its partition.
func (c *Coordinator) NoteReplaced(t *schema.Table, m *row.Mutation, page []byte) {
	header, err := row.DecodeHeader(m.Header)
	var reader row.PageReader
	reader.Reset(page)
	for event := row.PagePartition; err == nil && event != row.PageEnd; {
		if event, err = reader.Next(); err != nil || event != row.PageRow {
			continue
		}
		at := row.Position{Token: m.Token, Key: m.Key, Clustering: reader.Clustering}
		after := row.Shadow(nil, reader.Row, header.Covering(at.Clustering))
		compare := func(e row.Entry, clustering []byte) int { return bytes.Compare(e.Clustering, clustering) }
		if i, written := slices.BinarySearchFunc(m.Rows, at.Clustering, compare); written {
			if after, err = row.Merge(nil, after, m.Rows[i].Fragment); err != nil {
				return
			}
		}
		for _, x := range t.Indexes.Global() {
			old := x.EntryKeyOf(t, m.Key, at.Clustering, reader.Row, row.Ever)
			if old != nil && !bytes.Equal(old, x.EntryKeyOf(t, m.Key, at.Clustering, after, row.Ever)) {
				c.nominated.add(x, old, &at)
			}
		}
	}
}

// ScanSuspects begins a scan for SweepSuspects.
func (c *Coordinator) ScanSuspects(t *schema.Table, x *schema.Index, all Suspects) *EntryScan {
	s := &EntryScan{r: indexRead{c: c, table: t, index: x, entries: x.EntriesTable(t)}}
	for _, name := range slices.Sorted(maps.Keys(all[x.Storage])) {
		s.nominated = append(s.nominated, all[x.Storage][name])
	}
	s.Done = len(s.nominated) == 0
	return s
}

// SweepSuspects is Sweep for one page of nominated entries.
func (s *EntryScan) SweepSuspects(ctx context.Context, floor int64, settle func() error) error {
	n := min(len(s.nominated), s.page(ctx, expiryMargin).RowLimit)
	list, err := entriesWhere(s.nominated[:n], consistency.One, s.r.isStored, true) // other nodes nominate them too
	if err == nil {
		_, err = s.removeStale(ctx, list, floor, settle)
	}
	if err == nil {
		s.nominated, s.Done = s.nominated[n:], n == len(s.nominated)
	}
	return err
}
