package schema

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/vnodes/row"
)

// A transaction that is too large for one Paxos round keeps its writes in layers, which are tables of its draft. The
// entry that commits the draft commits them too. They are then published: copied into the tables that they belong to.

// Layer is writes to one table. The field names are stored.
type Layer struct {
	From, To row.StorageID
	Epoch    uint64 // of To, when the transaction last checked its writes against it
	Stamp    int64  // the timestamp that the writes get
}

// SameRows reports whether two layers differ at most in their Epoch.
func (l Layer) SameRows(other Layer) bool {
	return l.From == other.From && l.To == other.To && l.Stamp == other.Stamp
}

const layerCommentPrefix = "nodedb layer of "

// LayerComment returns the comment by which a layer's table names the table that its rows are for.
func LayerComment(target row.StorageID) string {
	return layerCommentPrefix + strconv.FormatUint(uint64(target), 10)
}

// LayerTarget returns the table that a layer's rows are for. It is nil for other tables, and for a layer that a release
// before 0.8.0 has made.
func (c *Catalog) LayerTarget(t *Table) *Table {
	text, named := strings.CutPrefix(t.Options.Comment, layerCommentPrefix)
	if k := c.Keyspaces[t.Keyspace]; !named || k == nil || k.Draft == nil {
		return nil
	}
	id, _ := strconv.ParseUint(text, 10, 32) // no table has the id 0
	target, _ := c.TableByStorage(row.StorageID(id))
	return target
}

// Layers returns the tables that have a LayerTarget, in no order.
func (c *Catalog) Layers() (ids []row.StorageID) {
	for _, k := range c.Keyspaces {
		if k.Draft == nil {
			continue
		}
		for t := range k.Tables.All() {
			if c.LayerTarget(t) != nil {
				ids = append(ids, t.Storage)
			}
		}
	}
	return ids
}

// Publishing reports whether a table has only a part of a committed transaction's rows.
func (c *Catalog) Publishing(id row.StorageID) bool { return c.publishing[id] }

// AnyPublishing reports whether Publishing is true for any table.
func (c *Catalog) AnyPublishing() bool { return len(c.publishing) > 0 }

// checkLayers fails if a table has changed since the writes of its layers were checked.
func (c *Catalog) checkLayers(layers []Layer) error {
	for _, l := range layers {
		t, exists := c.TableByStorage(l.To)
		if !exists {
			return missing("A table was dropped or truncated concurrently")
		}
		if t.Epoch != l.Epoch {
			return alteredMeanwhile(t)
		}
	}
	return nil
}

// keepLayers brings back the keyspaces of a committed draft's layers, and keeps their rows reserved or else their tables
// locked. The tables get a new epoch, so that a replica knows of the commit before it takes a row.
func (e *edit) keepLayers(before *Catalog, open, d *Draft) {
	for _, l := range d.Unapplied {
		d.Locked = append(d.Locked, l.To)
		if from, ok := before.TableByStorage(l.From); ok {
			e.next.Keyspaces[from.Keyspace] = before.Keyspaces[from.Keyspace]
		}
	}
	d.Reserved = open.Reserved
	d.Locked = slices.DeleteFunc(append(d.Locked, e.renewOwners(d.Unapplied)...), func(id row.StorageID) bool {
		return open.reserves(id) && !slices.Contains(open.Locked, id)
	})
}

// checkPublishing refuses a change of a table while rows are reserved in it or published into it. A new index would miss
// some of them.
func (c *Catalog) checkPublishing(before *Catalog) error {
	for _, id := range append(slices.Sorted(maps.Keys(before.publishing)), slices.Sorted(maps.Keys(before.reserved))...) {
		was, existed := before.TableByStorage(id)
		now, exists := c.TableByStorage(id)
		committing := before.publishing[id] && c.publishing[id] || c.staysReserved(before, id)
		if existed && exists && committing && now.Epoch != was.Epoch {
			return &Error{Kind: ErrCommitting, Msg: fmt.Sprintf("A large transaction is committing to table '%s': try again", now.FullName())}
		}
	}
	return nil
}
