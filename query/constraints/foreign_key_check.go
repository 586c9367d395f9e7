package constraints

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file checks foreign keys. A write that gives a child a value looks for the parent (enforcer.withoutParent). If
// there is none, or if a write takes a value from a parent, the value becomes an Obligation. enforcer.verify fails the
// statement if a child still has that value at the end.

const (
	childViolates  = `insert or update on table "%s" violates foreign key constraint "%s"`
	parentViolates = `update or delete on table "%s" violates foreign key constraint "%s" on table "%s"`
)

// verify fails if one of some values has a child, unless NO ACTION finds a parent for it.
func (e *enforcer) verify(batch []Obligation) error {
	batch, err := e.stillOrphaned(batch)
	if err != nil {
		return err
	}
	for _, o := range batch {
		use := txn.ForWrite
		if o.cause == inserted { // only the transaction's own children count, so nobody has to wait
			use = txn.Unlocked
		}
		lists, err := e.childrenOf([]Obligation{o}, min(obligationsAtOnce, e.childrenPerValue(1)), use)
		if err != nil {
			return err
		}
		children := e.reading(txn.Unlocked)
		if err := children.fetch(lists[0].children); err != nil {
			return err
		}
		for _, child := range lists[0].children {
			if r, err := children.childWith(o.in(e.catalog), child); r != nil || err != nil {
				return cmp.Or(err, e.violated(o))
			}
		}
		if o.from = lists[0].next; o.from != nil {
			e.owed = append(e.owed, o)
		}
	}
	return nil
}

// stillOrphaned leaves out the obligations of NO ACTION whose values have a parent now.
func (e *enforcer) stillOrphaned(batch []Obligation) (open []Obligation, err error) {
	var reads []txn.Read
	var sought []search
	for _, o := range batch {
		if o.action == schema.NoAction {
			read := e.marker(o.in(e.catalog)).read(0, txn.ForShare)
			reads, sought = append(reads, read), append(sought, search{reference: o.in(e.catalog)})
		}
	}
	if reads == nil {
		return batch, nil
	}
	pages, err := e.tx.Read(reads...)
	if err != nil {
		return nil, err
	}
	for i := range sought {
		sought[i].page = pages[i]
	}
	missing, err := e.withoutParent(sought)
	return slices.DeleteFunc(batch, func(o Obligation) bool {
		f := o.in(e.catalog)
		same := func(other reference) bool { return other.link == f.link && bytes.Equal(other.key(), f.key()) }
		return o.action == schema.NoAction && !slices.ContainsFunc(missing, same)
	}), err
}

// search is a value whose parent is looked for, with a page that has its marker.
type search struct {
	reference
	page []byte
}

// withoutParent returns the values that no parent has. A value that has a marker, or seems to lack its parent,
// costs a read at SERIAL.
func (e *enforcer) withoutParent(sought []search) ([]reference, error) {
	var plain, doubtful []reference
	for _, s := range sought {
		marker := e.marker(s.reference)
		state, err := txn.ContentsOf(marker.table, [][]byte{s.page})
		if err != nil {
			return nil, err
		}
		if v := state.Rows[string(markerKey)]; len(v) > 0 && v.LiveAt(e.now) {
			doubtful = append(doubtful, s.reference)
		} else {
			plain = append(plain, s.reference)
		}
	}
	missing, err := e.reading(txn.Unlocked).withoutParent(plain)
	if err != nil {
		return nil, err
	}
	return e.reading(txn.UnlockedSerial).withoutParent(append(doubtful, missing...))
}

// withoutParent returns the values that their parent table lacks, or has only with a TTL.
func (c *rowReader) withoutParent(values []reference) (missing []reference, err error) {
	rows, err := c.parentsOf(values)
	if err == nil {
		err = c.fetch(slices.DeleteFunc(slices.Clone(rows), func(ref rowRef) bool { return ref.table == nil }))
	}
	for i := 0; i < len(rows) && err == nil; i++ {
		var v row.View
		var has reference
		if rows[i].table != nil {
			if v, err = c.after(rows[i]); err == nil {
				has, err = offeredBy(values[i].link, rows[i], v, row.Never)
			}
		}
		if !has.equals(values[i]) {
			missing = append(missing, values[i])
		}
	}
	return missing, err
}

// parentsOf names for each value the only row that may have it. The row's table is nil if there is none.
func (c *rowReader) parentsOf(values []reference) ([]rowRef, error) {
	rows := make([]rowRef, len(values))
	var claims []rowRef
	for i, f := range values {
		if rows[i] = c.firstRowFor(f); f.link.Index != nil && rows[i].table != nil {
			claims = append(claims, rows[i])
		}
	}
	err := c.fetch(claims)
	for i := 0; i < len(rows) && err == nil; i++ {
		if l := values[i].link; l.Index != nil && rows[i].table != nil {
			rows[i], err = c.parentIn(l, rows[i])
		}
	}
	return rows, err
}

// firstRowFor names the parent that may have a value, or its claim. Its table is nil if no row can have the value.
func (c *rowReader) firstRowFor(f reference) (ref rowRef) {
	l, t := f.link, f.link.Parent
	columns := t.Key()
	if l.Index != nil {
		columns = l.Index.Columns(t)
	}
	values := make([][]byte, len(columns))
	for i, column := range columns {
		var ok bool
		if values[i], ok = narrow(column, f.values[slices.Index(l.To, column)]); !ok {
			return ref
		}
	}
	if l.Index != nil {
		return c.stored(&claim{row: rowRef{table: t}, index: l.Index, key: l.Index.ClaimKey(t, values)})
	}
	ref, _ = rowWithKey(t, values) // no row can have an invalid key
	return ref
}

// checkFull refuses a row that has some values of a foreign key with MATCH FULL. REQUIRES: one is null.
func (e *enforcer) checkFull(l *schema.Link, ref rowRef, v row.View) error {
	r, err := ref.decode(v, e.now)
	if r != nil && slices.ContainsFunc(l.From, func(c *schema.Column) bool { return r.Value(0, c) != nil }) {
		return violation(l.Child, sqlstate.ForeignKeyViolation, l.Name, childViolates+": MATCH FULL does not allow mixing of null "+
			"and nonnull key values", l.Child.Name, l.Name)
	}
	return err
}

// violated returns the error of an obligation that cannot be met.
func (e *enforcer) violated(o Obligation) error {
	f := o.in(e.catalog)
	l, of := f.link, make([]*types.Type, len(f.values))
	for i := range of {
		of[i] = f.typeOf(i)
	}
	if o.cause == inserted {
		return violation(l.Child, sqlstate.ForeignKeyViolation, l.Name, childViolates+`: Key %s is not present in table "%s"`, l.Child.Name,
			l.Name, e.keyText(l.Child, build.Names(l.From), of, f.values), l.Parent.Name)
	}
	advice := ""
	if o.cause == expiring {
		advice = ", so it cannot get a TTL"
	}
	return violation(l.Child, sqlstate.ForeignKeyViolation, l.Name, parentViolates+`: Key %s is still referenced from table "%[3]s"%[5]s`,
		l.Parent.Name, l.Name, l.Child.Name, e.keyText(l.Parent, build.Names(l.To), of, f.values), advice)
}
