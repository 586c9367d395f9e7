package node

import (
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// reservePolicy tells the store, which knows no schema, which writes may use the reserve of a full disk.
//
// A large transaction stages its rows in layers, commits, and then copies them into their tables while readers wait.
// So a replica stages only what it has room to copy, and the copy may use the reserve.
type reservePolicy struct {
	engine *storage.Engine
	view   func() *view.View

	mu      sync.Mutex
	refused map[string]bool // the drafts that this replica had no room for; the other replicas complete them
}

// classOf is core.Options.ClassOf.
func (p *reservePolicy) classOf(m *row.Mutation) storeapi.WriteClass {
	v := p.view()
	for _, d := range v.Catalog.Drafts() {
		if publishes(v.Catalog, d, m.Storage) && !p.hasRefused(d.ID) {
			return storeapi.Decided
		}
	}
	return v.ClassOf(m)
}

// publishes reports whether a committed draft still writes to a table or a global index.
func publishes(c *schema.Catalog, d *schema.Draft, id row.StorageID) bool {
	return slices.Contains(d.Unlogged, id) || slices.ContainsFunc(d.Unapplied, func(l schema.Layer) bool {
		if t, ok := c.TableByStorage(l.To); ok {
			for _, x := range t.Indexes.Global() {
				if x.Storage == id {
					return true
				}
			}
		}
		return l.To == id
	})
}

func (p *reservePolicy) hasRefused(draft string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.refused[draft]
}

// admitGrowth is replica.Options.Grow. A message that writes to a layer writes to no other table.
func (p *reservePolicy) admitGrowth(ms []row.Mutation) error {
	c := p.view().Catalog
	if len(ms) == 0 || c == c.Public() {
		return p.engine.AdmitGrowth(ms)
	}
	if t, ok := c.TableByStorage(ms[0].Storage); ok && c.LayerTarget(t) != nil {
		if err := p.admitStaging(c, c.LayerTarget(t), ms); err != nil {
			p.mu.Lock()
			defer p.mu.Unlock()
			maps.DeleteFunc(p.refused, func(id string, _ bool) bool { return c.Draft(id) == nil })
			p.refused[c.Keyspaces[t.Keyspace].Draft.ID] = true
			return err
		}
	}
	return p.engine.AdmitGrowth(ms)
}

// admitStaging refuses a write to a layer unless it fits, and a copy of all layers does too. The layer is in the data
// directory, but a full tablespace of its target refuses it too, because nothing may refuse the copy.
func (p *reservePolicy) admitStaging(c *schema.Catalog, target *schema.Table, ms []row.Mutation) error {
	var staged uint64
	for _, id := range c.Layers() {
		size, _ := p.engine.Size(id, vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}) // it may just have been dropped
		staged += size
	}
	if !p.engine.Reserve().FitsDecided(staged) {
		return fmt.Errorf("%w: no room to commit %d MiB of large transactions; free some space, or change fewer rows at a time",
			storeapi.ErrDiskFull, staged>>20)
	}
	return p.admit(target.Storage, ms)
}

// admit returns the error with which the data directory, or a table's tablespace, refuses mutations because it is full.
// The id 0 stands for the data directory alone.
func (p *reservePolicy) admit(id row.StorageID, ms []row.Mutation) error {
	reserve := p.engine.Reserve()
	if reserve.Admit(id, storeapi.Growing) == nil {
		return nil
	}
	class := storeapi.Deleting
	for i := range ms {
		class = min(class, p.classOf(&ms[i]))
	}
	return reserve.Admit(id, class)
}

// admitBatch is batchlog.Options.Admit.
func (p *reservePolicy) admitBatch(encoded [][]byte) (err error) {
	if p.engine.Room() == nil {
		return nil
	}
	ms := make([]row.Mutation, len(encoded))
	for i := range encoded {
		if ms[i], _, err = row.DecodeMutation(encoded[i]); err != nil {
			return err
		}
	}
	return p.admit(0, ms)
}
