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

// keepLayers brings back the keyspaces of a committed draft's layers, and keeps their tables locked. The tables get a new
// epoch, so that a replica knows of the commit before it takes a row.
func (e *edit) keepLayers(before *Catalog, d *Draft) {
	owner := func(t *Table, id row.StorageID) bool {
		return t.Storage == id || slices.Contains(t.ConstraintStorages(), id)
	}
	for _, l := range d.Unapplied {
		d.Locked = append(d.Locked, l.To)
		if from, ok := before.TableByStorage(l.From); ok {
			e.next.Keyspaces[from.Keyspace] = before.Keyspaces[from.Keyspace]
		}
	}
	for _, name := range slices.Sorted(maps.Keys(e.next.Keyspaces)) {
		k := e.next.Keyspaces[name]
		for t := range k.Tables.All() {
			if slices.ContainsFunc(d.Unapplied, func(l Layer) bool { return owner(t, l.To) }) {
				d.Locked = append(d.Locked, t.Storage)
				e.own(e.next.Keyspaces[name]).put(t.at(e.next.Epoch))
			}
		}
	}
}

// checkPublishing refuses a change of a table while rows are published into it. A new index would miss some of them.
func (c *Catalog) checkPublishing(before *Catalog) error {
	for _, id := range slices.Sorted(maps.Keys(before.publishing)) {
		was, existed := before.TableByStorage(id)
		now, exists := c.TableByStorage(id)
		if existed && exists && c.publishing[id] && now.Epoch != was.Epoch {
			return &Error{Kind: ErrCommitting, Msg: fmt.Sprintf("A large transaction is committing to table '%s.%s': try again", now.Keyspace, now.Name)}
		}
	}
	return nil
}
