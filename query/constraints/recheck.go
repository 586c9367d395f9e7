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
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file scans a table that may have lost writes. Unlike a build, it goes on past the rows that violate a constraint,
// and needs no lock. It writes only claims and references. node/maintenance/recheck decides when.

// recheckedAtOnce is the most rows in one transaction. Each may bring three further partitions.
var recheckedAtOnce = sizes.Vary("constraints.recheckedAtOnce", 64, 1)

var wholeRing = vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}

// Violations are stored rows, by the description of a constraint that they violate.
type Violations map[string][]RowKey

func (v Violations) add(constraint string, rows ...rowRef) {
	for _, ref := range rows {
		v[constraint] = append(v[constraint], RowKey{Key: ref.partition.Key, Clustering: ref.clustering})
	}
}

// Exist reports whether a table has any constraint that ValidatePage checks.
func Exist(t *schema.Table) bool {
	return t.Constraints.Enforced() || len(t.Indexes.Unique()) > 0 || len(plan.ChecksOf(t)) > 0
}

// isRowFault reports whether an expression has failed because of a row's values, as by a division by zero.
func isRowFault(err error) bool { return err != nil && strings.HasPrefix(sqlstate.Of(err), "22") }

// RebuildPage writes what one of a table's ConstraintStorages lacks for one page of rows. It returns where the next
// page begins, or nil after the last.
func (c Checker) RebuildPage(t *schema.Table, id row.StorageID, after *row.Position) (*row.Position, error) {
	var rows []rowRef
	now := c.Cluster.Seconds()
	next, err := c.scanPage(t, wholeRing, after, func(ref rowRef, v row.View) {
		if v.LiveAt(now) {
			rows = append(rows, ref)
		}
	})
	for _, x := range t.Indexes.Unique() {
		if x.Unique.Claims == id && err == nil {
			_, err = c.inRounds(rows, recheckedAtOnce, restoreClaims(x))
		}
	}
	if l := c.Catalog().Link(id); l != nil && err == nil {
		_, err = c.inRounds(rows, recheckedAtOnce, restoreReferences(l))
	}
	return next, err
}

// ValidatePage checks one page of rows against their table's constraints, except those that are NOT VALID. It returns
// where the next page begins, or nil after the last. REQUIRES: the claims are rebuilt.
func (c Checker) ValidatePage(t *schema.Table, after *row.Position) (Violations, *row.Position, error) {
	v := c.newValidation(t)
	next, err := c.scanPage(t, wholeRing, after, v.add)
	if err != nil {
		return nil, nil, err
	}
	return v.found, next, v.finish()
}

// ValidateRows is ValidatePage for some rows, which may be gone.
func (c Checker) ValidateRows(t *schema.Table, keys []RowKey) (Violations, error) {
	v := c.newValidation(t)
	for _, key := range keys {
		ref := rowRef{t, plan.Partition{Token: t.Token(key.Key), Key: key.Key}, key.Clustering}
		page, err := c.ReadAtQuorum(ref.read(c.Cluster.Seconds(), txn.Unlocked))
		if err != nil {
			return nil, err
		}
		cells, err := row.FirstRow(page)
		if err != nil {
			return nil, err
		}
		v.add(ref, cells)
	}
	return v.found, v.finish()
}

// validation checks some rows of one table.
type validation struct {
	Checker
	table *schema.Table
	rules []plan.Check
	// strict says that NOT NULL holds for rows. Otherwise it holds for written values, and an UPDATE may leave a null.
	strict bool
	rows   []rowRef
	found  Violations
	failed error
}

func (c Checker) newValidation(t *schema.Table) *validation {
	strict := len(plan.RequiredColumns(t)) > 0
	return &validation{Checker: c, table: t, rules: plan.ChecksOf(t), strict: strict, found: Violations{}}
}

// add checks the constraints that depend on one row alone.
func (v *validation) add(ref rowRef, cells row.View) {
	t := v.table
	r, err := ref.decodeAsWritten(t.Unreadable().Visible(cells), v.Cluster.Seconds())
	if r == nil || err != nil {
		v.failed = cmp.Or(v.failed, err)
		return
	}
	v.rows = append(v.rows, ref)
	for _, k := range v.rules {
		value := r.Value(0, k.Column)
		if (value != nil || v.strict && k.Column.Kind == schema.Regular) && !k.Passes(value) {
			v.found.add("the constraint "+k.Text+" of column "+k.Column.Name, ref)
		}
	}
	judge := func(constraint string, holds bool, err error) {
		if err != nil && !isRowFault(err) {
			v.failed = cmp.Or(v.failed, err)
		} else if err != nil || !holds {
			v.found.add(constraint, ref)
		}
	}
	for _, k := range t.Constraints.Checks {
		if !k.NotValid {
			truth, _, err := v.evaluate(r, &k.Condition, plan.Truth)
			judge("check constraint "+k.Name, len(truth) == 0 || truth[0] != 0, err)
		}
	}
	for _, g := range t.Constraints.Generated {
		column := t.ColumnAt(g.Column)
		value, _, err := v.evaluate(r, &g.Value, column)
		judge("the expression of generated column "+column.Name, sameValue(value, r.Value(0, column)), err)
	}
}

// finish checks the constraints that depend on other rows.
func (v *validation) finish() error {
	check := func(constraint string, step recheckStep) {
		if v.failed == nil {
			var rows []rowRef
			rows, v.failed = v.inRounds(v.rows, recheckedAtOnce, step)
			v.found.add(constraint, rows...)
		}
	}
	for _, x := range v.table.Indexes.Unique() {
		check("unique constraint "+x.Name, restoreClaims(x))
	}
	for _, l := range v.Catalog().LinksOf(v.table) {
		if !l.NotValid {
			check("foreign key "+l.Name, findOrphans(l))
		}
	}
	return v.failed
}

// recheckStep is one evaluation of a transaction that has read some rows. It returns those that violate a constraint.
type recheckStep func(e *enforcer, rows []rowRef) (violating []rowRef, err error)

// inRounds runs a step on some rows at a time, and on fewer where they are too large or too busy.
func (c Checker) inRounds(rows []rowRef, atOnce int, step recheckStep) (violating []rowRef, _ error) {
	for part := range slices.Chunk(rows, atOnce) {
		var found []rowRef
		round := new(txn.Request)
		for _, ref := range part {
			round.Reads = append(round.Reads, ref.read(0, txn.ForWrite))
		}
		round.Evaluate = func(tx *txn.Transaction) (_ []coordinator.Write, err error) {
			e := &enforcer{rowReader: c.newRowReader(tx), catalog: c.Catalog()}
			e.learn(round.Reads, tx.Pages)
			if found, err = step(e, part); err != nil {
				return nil, err
			}
			return txn.MergeWrites(e.writes)
		}
		err := c.RunRound(round)
		if len(part) > 1 && (errors.As(err, new(*txn.TooLarge)) || errors.As(err, new(*txn.Conflict))) {
			found, err = c.inRounds(part, (len(part)+3)/4, step)
		}
		if err != nil {
			return nil, err
		}
		violating = append(violating, found...)
	}
	return violating, nil
}

// restoreClaims makes the claims of a unique index name the rows. A row violates the index if its claim is shared.
func restoreClaims(x *schema.Index) recheckStep {
	return func(e *enforcer, rows []rowRef) (violating []rowRef, _ error) {
		var claims []claim // one for each value
		var stored []rowRef
		claimants := map[string][]rowRef{}
		for _, ref := range rows {
			switch k, err := e.claimOf(ref, x); {
			case isRowFault(err):
				violating = append(violating, ref)
			case err != nil:
				return nil, err
			case k.key != nil:
				if claimants[string(k.key)] == nil {
					claims, stored = append(claims, k), append(stored, e.stored(&k))
				}
				claimants[string(k.key)] = append(claimants[string(k.key)], ref)
			}
		}
		if err := e.fetch(stored); err != nil {
			return nil, err
		}
		for _, k := range claims {
			shared, err := e.addHolders(&k, claimants[string(k.key)])
			if err != nil {
				return nil, err
			}
			if shared {
				violating = append(violating, claimants[string(k.key)]...)
			}
		}
		return violating, nil
	}
}

// addHolders makes a fetched claim name some rows that have its values, and no row that lacks them.
func (e *enforcer) addHolders(k *claim, rows []rowRef) (shared bool, _ error) {
	stored, err := e.after(e.stored(k))
	if err != nil {
		return false, err
	}
	holders, err := e.stillHolding(k, stored)
	if err != nil {
		return false, err
	}
	for _, ref := range rows {
		if len(holders) < maxHolders && !slices.ContainsFunc(holders, ref.is) {
			holders = append(holders, ref)
		}
	}
	if !slices.EqualFunc(holders, holdersIn(k.row.table, stored), rowRef.is) {
		e.record(e.replaceHolders(k, stored, holders))
	}
	return len(holders) > 1, nil
}

// entriesFor returns the entries that fetched rows need, and the rows that violate MATCH FULL.
func (e *enforcer) entriesFor(l *schema.Link, rows []rowRef) (entries []entry, mixed []rowRef, _ error) {
	for _, ref := range rows {
		v, err := e.after(ref)
		if err != nil {
			return nil, nil, err
		}
		switch n, err := e.entryOf(l, ref, v); {
		case err != nil:
			return nil, nil, err
		case n.values != nil:
			entries = append(entries, n)
		case l.Full && e.checkFull(l, ref, v) != nil:
			mixed = append(mixed, ref)
		}
	}
	return entries, mixed, nil
}

// restoreReferences writes the entries of a foreign key, also for rows without a parent.
func restoreReferences(l *schema.Link) recheckStep {
	return func(e *enforcer, rows []rowRef) ([]rowRef, error) {
		entries, _, err := e.entriesFor(l, rows)
		if err != nil {
			return nil, err
		}
		stored := make([]rowRef, len(entries))
		for i := range entries {
			stored[i] = e.rowOf(&entries[i])
		}
		if err := e.fetch(stored); err != nil {
			return nil, err
		}
		var missing []coordinator.Write
		for i, n := range entries {
			v, err := e.after(stored[i])
			if err != nil {
				return nil, err
			}
			if cell, ok := v.Find(schema.ClaimPartition); !ok || cell.Kind != row.Live || cell.Expiry != n.lifetime.Expiry {
				var b row.Builder
				n.child.pointTo(&b, e.stamp(), n.lifetime)
				missing = append(missing, stored[i].write(b.Append(nil)))
			}
		}
		e.record(missing...)
		return nil, nil
	}
}

// findOrphans finds the rows that violate a foreign key.
func findOrphans(l *schema.Link) recheckStep {
	return func(e *enforcer, rows []rowRef) ([]rowRef, error) {
		entries, violating, err := e.entriesFor(l, rows)
		if err != nil {
			return nil, err
		}
		orphans, err := e.orphansAmong(entries)
		missing := map[string]bool{}
		for _, f := range orphans {
			missing[string(f.key())] = true
		}
		for _, n := range entries {
			if missing[string(n.key())] {
				violating = append(violating, n.child)
			}
		}
		return violating, err
	}
}
