package constraints

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file checks the writes of a transaction against the constraints of their tables. The writes come in waves: first
// the statement's own, and then those of the actions of foreign keys.

// maxWaves bounds the waves of one round. Each wave has two timestamps.
const maxWaves = 128

// enforcer adds what constraints require to one evaluation of a transaction.
type enforcer struct {
	*rowReader
	work    *Work
	catalog *schema.Catalog
	writes  []coordinator.Write // of all waves
	owed    []Obligation        // that the last wave has left
}

// Move gives a row another primary key.
type Move struct {
	from, to rowRef
	spelling []byte // of the new key: see schema.Table.Spelling
	respells bool   // the new key is an equal one in another form, such as 1.00 for 1.0
}

// NewMove returns the move of a row to the primary key that has the values newKey.
func NewMove(t *schema.Table, p plan.Partition, clustering []byte, newKey [][]byte) (*Move, error) {
	to, err := rowWithKey(t, newKey)
	m := &Move{from: rowRef{t, p, clustering}, to: to}
	if err == nil && t.HasSpellings() {
		m.spelling, err = t.Spelling(to.clustering, newKey[len(t.PartitionKey):])
	}
	return m, err
}

// change is what a wave does to one row. A view is empty where the row does not exist.
type change struct {
	Move          // from equals to unless the row moves
	before, after row.View
}

// isConstrained reports whether writes to a table must read their rows.
func isConstrained(catalog *schema.Catalog, t *schema.Table) bool {
	return t.Constraints.Enforced() || catalog.IsLinked(t)
}

// NeedsTransaction reports whether a write to one partition of a table may read or write others.
func NeedsTransaction(catalog *schema.Catalog, t *schema.Table) bool {
	t = catalog.Current(t)
	return isConstrained(catalog, t) || hasSortedIndex(t) ||
		slices.ContainsFunc(t.Indexes, func(index *schema.Index) bool { return index.Unique != nil })
}

// AcceptsAnyRows reports whether new rows of a table need no check but that of their keys, and no further writes.
func AcceptsAnyRows(catalog *schema.Catalog, t *schema.Table) bool {
	t = catalog.Current(t)
	isRegular := func(c *schema.Column) bool { return c.Kind == schema.Regular }
	return !isConstrained(catalog, t) && !slices.ContainsFunc(t.Indexes, func(x *schema.Index) bool {
		return x.Unique != nil || x.Sorted && (x.IsComputed() || slices.ContainsFunc(x.SortedBy(t), isRegular))
	})
}

// PartitionsPerRow returns how many further partitions the write of one row may bring into a transaction, apart from
// those of the actions of foreign keys.
func PartitionsPerRow(catalog *schema.Catalog, t *schema.Table) int {
	t = catalog.Current(t)
	// A claim has its holder. A reference has an old and a new value, and the parent may be found by its claim.
	return 2*len(t.Indexes.Unique()) + 4*len(catalog.LinksOf(t)) + 3*len(catalog.LinksTo(t))
}

// enforce returns a transaction's writes with those that constraints add. In a SQL transaction it also returns what has
// to wait for the end of the statement. hasWaves says that the round has reserved timestamps for maxWaves.
func (c Checker) enforce(
	tx *txn.Transaction, work *Work, reads []txn.Read, writes []coordinator.Write, hasWaves bool,
) ([]coordinator.Write, []Obligation, error) {
	needs := func(w coordinator.Write) bool { return NeedsTransaction(c.Catalog(), w.Table) }
	if c.Move() == nil && work.adopt == nil && work.refer == nil && work.settles == nil && !slices.ContainsFunc(writes, needs) {
		return writes, nil, nil
	}
	e := &enforcer{rowReader: c.newRowReader(tx), work: work, catalog: c.Catalog()}
	if e.catalog.HasForeignKeys() && !hasWaves && !c.buffers() {
		return nil, nil, txn.ErrTableGone // the first foreign key has come since the round began, and commit begins another
	}
	e.wave = work.span / 2 // the transaction's own writes use those timestamps
	e.learn(reads, tx.Pages)
	e.writes = make([]coordinator.Write, 0, 3*len(writes)) // Most rows have a claim or a reference.
	err := e.begin(writes)
	if !c.buffers() && err == nil {
		err = e.finish()
	}
	if duplicate, ok := errors.AsType[*DuplicateError](err); ok && work.adopt == nil {
		err = c.duplicate(duplicate, `duplicate key value violates unique constraint "%s": Key %s already exists`)
	}
	if err != nil {
		return nil, nil, err
	}
	writes, err = txn.MergeWrites(e.writes)
	return writes, e.owed, err
}

// begin runs the first wave.
func (e *enforcer) begin(writes []coordinator.Write) error {
	switch work := e.work; {
	case work.adopt != nil:
		claims, err := e.settle(work.adopt, refuse)
		e.record(claims...)
		return err
	case work.refer != nil:
		return e.requireParents(work.refer)
	case work.settles != nil:
		return e.discharge(work.settles)
	case e.Move() != nil:
		return e.applyMove(writes, *e.Move())
	}
	return e.apply(writes, nil, false)
}

// applyMove runs the wave of a statement that sets a row's key.
func (e *enforcer) applyMove(writes []coordinator.Write, m Move) error {
	if m.respells = m.from.is(m.to); m.respells {
		isSpelling := func(cell row.Cell) bool { return cell.Column == row.Marker && len(cell.Path) > 0 }
		writes = slices.Clone(writes)
		for i, w := range writes {
			writes[i] = withoutCells(w, isSpelling)
		}
	}
	return e.apply(writes, []Move{m}, false)
}

// finish runs the further waves inside the same round.
func (e *enforcer) finish() error {
	var open agenda
	for {
		open.add(e.owed)
		next := open.next(obligationsAtOnce)
		if e.owed = nil; next == nil {
			return nil
		}
		if e.wave++; e.wave-e.work.span/2 == maxWaves {
			return wire.Errorf(wire.CodeInvalid, "the actions of foreign keys take more than %d steps: run the statement as SQL, "+
				"which has no such limit", maxWaves).WithState(sqlstate.ProgramLimitExceeded)
		}
		if err := e.discharge(next); err != nil {
			return err
		}
	}
}

// record makes some writes a part of the transaction.
func (e *enforcer) record(writes ...coordinator.Write) {
	for i := range writes {
		e.writes = append(e.writes, writes[i])
		w := &e.writes[len(e.writes)-1]
		id := txn.PartitionID{Storage: w.Mutation.Storage, Key: string(w.Mutation.Key)}
		e.written[id] = append(e.written[id], &w.Mutation)
	}
}

// apply runs a wave. derived says that no plan has checked its values against the rules of their columns.
func (e *enforcer) apply(writes []coordinator.Write, moves []Move, derived bool) error {
	changes, err := e.changesOf(writes, moves)
	if err == nil && !derived {
		err = e.allowKeptMasks(writes)
	}
	if err != nil {
		return err
	}
	first := len(e.writes)
	for _, w := range writes {
		e.record(withoutGenerated(e.Catalog().Current(w.Table), w))
	}
	for _, step := range []func(*change) ([]coordinator.Write, error){e.move, e.generate, e.restate} {
		var added []coordinator.Write
		for i := range changes {
			more, err := step(&changes[i])
			if added = append(added, more...); err != nil {
				return err
			}
		}
		e.record(added...)
	}
	for i := 0; i < len(changes) && err == nil; i++ {
		if changes[i].after, err = e.after(changes[i].to); err == nil {
			err = e.check(&changes[i], derived)
		}
	}
	if err == nil {
		err = e.lockLostKeys(changes)
	}
	if err != nil {
		return err
	}
	claims, err := e.settle(e.wantedClaims(e.writes[first:]), e.refuseOrOwe)
	if e.record(claims...); err != nil {
		return err
	}
	return e.followReferences(changes)
}

// changesOf reads the rows that a wave changes in tables with constraints, and those that it moves.
func (e *enforcer) changesOf(writes []coordinator.Write, moves []Move) (changes []change, err error) {
	var refs []rowRef
	seen := map[rowID]bool{}
	add := func(m Move) {
		if !seen[m.from.rowID()] {
			if changes == nil {
				changes, refs = make([]change, 0, len(writes)), make([]rowRef, 0, 2*len(writes))
			}
			seen[m.from.rowID()], changes, refs = true, append(changes, change{Move: m}), append(refs, m.from, m.to)
		}
	}
	for _, m := range moves {
		m.from.table = e.Catalog().Current(m.from.table)
		m.to.table = m.from.table
		add(m)
	}
	for i := range writes {
		t, m := e.Catalog().Current(writes[i].Table), &writes[i].Mutation
		if !isConstrained(e.catalog, t) && !e.mayRestate(t, m) && !e.mayChangeKeys(t, m) {
			continue
		}
		keys, err := e.deletedBy(t, m)
		if err != nil {
			return nil, err
		}
		for _, entry := range m.Rows {
			keys = append(keys, entry.Clustering)
		}
		for _, key := range keys {
			ref := rowRef{t, plan.Partition{Token: m.Token, Key: m.Key}, key}
			add(Move{from: ref, to: ref})
		}
	}
	err = e.fetch(refs)
	for i := 0; i < len(changes) && err == nil; i++ {
		changes[i].before, err = e.after(changes[i].from)
	}
	return changes, err
}

// deletedBy returns the clustering keys of the rows that a mutation deletes without naming them, if the table is a
// parent or a child.
func (e *enforcer) deletedBy(t *schema.Table, m *row.Mutation) (keys [][]byte, err error) {
	header, err := row.DecodeHeader(m.Header)
	switch {
	case err != nil, header.Deletion == row.NoDeletion && len(header.Ranges) == 0, !e.catalog.IsLinked(t):
		return nil, err
	case len(t.Clustering) == 0:
		return [][]byte{{}}, nil
	}
	spec := storeapi.ReadSpec{Storage: t.Storage, Token: m.Token, Key: m.Key}
	for i := 0; header.Deletion == row.NoDeletion && i < len(header.Ranges); i++ {
		spec.Slices = append(spec.Slices, storeapi.Slice{Start: header.Ranges[i].Start, End: header.Ranges[i].End})
	}
	pages, err := e.tx.Read(txn.Read{Table: t, Spec: spec})
	if err != nil {
		return nil, err
	}
	found, _, err := row.PageMutations(t.Storage, pages[0])
	p := e.partition(txn.PartitionID{Storage: t.Storage, Key: string(m.Key)})
	p.pages = append(p.pages, pages[0])
	for i := range found {
		for _, entry := range found[i].Rows {
			keys, p.row(entry.Clustering).fetched = append(keys, entry.Clustering), true
		}
	}
	return keys, err
}

// move returns the writes that bring a row to its new key.
func (e *enforcer) move(c *change) ([]coordinator.Write, error) {
	if c.from.is(c.to) && !c.respells {
		return nil, nil
	}
	moved, err := e.after(c.from)
	if err != nil {
		return nil, err
	}
	if there, err := e.rowAfter(c.to); there != nil && !c.respells || err != nil {
		return nil, cmp.Or(err, DuplicateKey(c.to.table))
	}
	var gone, copied row.Builder
	if c.respells { // a row has its oldest spelling, so it is deleted and written again
		gone.Delete(e.stamp() - 1)
	} else {
		gone.Delete(e.stamp())
		gone.Add(row.Cell{Column: schema.MovedColumn, Kind: row.Tombstone, Timestamp: e.stamp() + 1})
	}
	cells := moved.Index()
	for i := range cells.Len() {
		if cell := cells.At(i); cell.LiveAt(e.now) {
			cell.Timestamp = e.stamp()
			copied.Add(cell)
		}
	}
	if c.spelling != nil {
		copied.Add(row.SpellingCell(c.spelling, e.stamp()))
	}
	arrived := c.to.write(c.to.table.Missing().Unset(copied.Append(nil)))
	// A generated value may depend on the key. Its copy would have the timestamp of its replacement, and could win.
	return []coordinator.Write{c.from.write(gone.Append(nil)), withoutGenerated(c.to.table, arrived)}, nil
}

// cellOf returns a value of a row's column, which lives as long as the row does.
func (e *enforcer) cellOf(r *plan.Row, column row.ColumnID, value []byte) row.Cell {
	if value == nil {
		return row.Cell{Column: column, Kind: row.Tombstone, Timestamp: e.stamp()}
	}
	l, _ := r.Cells.Longest(0, r.Cells.Len(), e.now)
	return row.Cell{Column: column, Timestamp: e.stamp(), TTL: l.TTL, Expiry: l.Expiry, Value: value}
}

// violation returns the error of a constraint that has a name.
func violation(t *schema.Table, state, constraint, format string, args ...any) error {
	e := wire.Errorf(wire.CodeInvalid, format, args...).WithState(state).InTable(t.Keyspace, t.Name)
	e.Detail = dberr.Detail{Reason: dberr.ViolatedConstraint, Name: constraint}
	return e
}

// keyText returns (a, b)=(1, 2) for an error. It has the values only if the client may read them.
func (c Checker) keyText(t *schema.Table, names []string, of []*types.Type, values [][]byte) string {
	key := "(" + strings.Join(names, ", ") + ")"
	if !c.MayRead(t) {
		return key
	}
	texts := slices.Repeat([]string{"null"}, len(values))
	for i, v := range values {
		if len(v) > 0 && of[i].IsMicros() {
			texts[i] = string(types.AppendMicros(nil, types.Int64(v), ""))
		} else if v != nil {
			texts[i] = plan.Shorten(of[i].AppendText(nil, v))
		}
	}
	return key + "=(" + strings.Join(texts, ", ") + ")"
}
