package undo

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A row is contested if a constraint refuses what the undo would give it. The row in its way may be undone too, so
// contested rows are tried again at the end, each after the rows that it waits for.

const (
	// maxContestedBytes bounds the rows that wait for a unique value. Later ones are skipped at once.
	maxContestedBytes = 32 << 20
	// rowOverhead is about what an undoneRow takes beside its cells.
	rowOverhead = 1 << 10
)

// contest keeps a row for retryContested, or skips it if there is no room.
func (r *run) contest(u *undoneRow, why error) error {
	if r.contestedBytes += rowOverhead + u.size(); r.contestedBytes > maxContestedBytes {
		return r.skipViolating(why, u)
	}
	r.contested = append(r.contested, u)
	return nil
}

// skipViolating skips rows for an error, which is nil if they were too many to try.
func (r *run) skipViolating(why error, rows ...*undoneRow) error {
	reason := "another row has its values in a unique index now"
	if why != nil && sqlstate.Of(why) != sqlstate.UniqueViolation {
		reason = exec.WireError(why).Message
	}
	for _, u := range rows {
		u.skip(reason)
	}
	return r.reportAll(rows, nil)
}

func (r *run) retryContested(ctx context.Context) error {
	waits, err := waitsOf(r.Executor.Constraints(ctx, nil), r.access.Table, r.contested, r.Executor.Cluster().Seconds())
	if err != nil {
		return err
	}
	for _, group := range inOrder(waits) {
		slices.Sort(group) // as the table has them
		rows := make([]*undoneRow, len(group))
		for i, at := range group {
			rows[i] = r.contested[at]
		}
		if len(rows) > r.mostRows() {
			err = r.skipViolating(nil, rows...)
		} else if err = r.commit(ctx, rows); isViolation(err) {
			err = r.skipViolating(err, rows...)
		} else {
			err = r.reportAll(rows, err)
		}
		if err != nil {
			return err
		}
		if err := r.showProgress(); err != nil {
			return err
		}
	}
	return nil
}

// waitsOf returns for each row the positions of the rows that have to be undone first: those that have its unique values
// now, the parents that it gets, and the children that refer to what it loses.
func waitsOf(checker constraints.Checker, t *schema.Table, rows []*undoneRow, now int64) ([][]int, error) {
	waits, undone := make([][]int, len(rows)), make([]row.View, len(rows))
	for i, u := range rows {
		var err error
		if undone[i], err = row.Merge(nil, u.current, u.fragment); err != nil {
			return nil, err
		}
	}
	// wait has each row wait for those whose key, as had gives it, is the one that needs gives. A row without a key has "".
	wait := func(needs, had func(i int) string) {
		holders := map[string][]int{}
		for i := range rows {
			holders[had(i)] = append(holders[had(i)], i)
		}
		delete(holders, "")
		for i := range rows {
			waits[i] = append(waits[i], holders[needs(i)]...)
		}
	}
	keys := func(after bool, of func(u *undoneRow, v row.View) ([]byte, error)) func(int) string {
		return func(i int) string {
			v := rows[i].current
			if after {
				v = undone[i]
			}
			key, _ := of(rows[i], v) // the row's commit reports the error
			return string(key)
		}
	}
	for _, index := range t.Indexes.Unique() {
		claim := func(u *undoneRow, v row.View) ([]byte, error) {
			return checker.ClaimKey(t, index, u.key, u.clustering, v, now)
		}
		wait(keys(true, claim), keys(false, claim))
	}
	for _, l := range checker.Catalog().LinksOf(t) {
		if l.Parent.ID != t.ID {
			continue
		}
		of := func(columns []*schema.Column) func(*undoneRow, row.View) ([]byte, error) {
			return func(u *undoneRow, v row.View) ([]byte, error) {
				return constraints.ReferenceKey(l, columns, u.key, u.clustering, v, now)
			}
		}
		wait(keys(true, of(l.From)), keys(true, of(l.To)))
		wait(keys(false, of(l.To)), keys(false, of(l.From)))
	}
	return waits, nil
}

// inOrder returns groups of rows, each after the groups that it waits for. The rows of a group wait for each other, as
// after an exchange of values, so only one transaction can undo them. The groups are the strongly connected components,
// by the path-based algorithm.
func inOrder(waits [][]int) (groups [][]int) {
	const unseen, grouped = 0, -1
	var path, starts []int
	place := make([]int, len(waits)) // in path, from 1
	var visit func(i int)
	visit = func(i int) {
		path = append(path, i)
		place[i], starts = len(path), append(starts, len(path))
		for _, other := range waits[i] {
			if place[other] == unseen {
				visit(other)
			}
			for place[other] != grouped && starts[len(starts)-1] > place[other] {
				starts = starts[:len(starts)-1]
			}
		}
		if start := place[i]; starts[len(starts)-1] == start {
			group := slices.Clone(path[start-1:])
			for _, member := range group {
				place[member] = grouped
			}
			groups, path, starts = append(groups, group), path[:start-1], starts[:len(starts)-1]
		}
	}
	for i := range waits {
		if place[i] == unseen {
			visit(i)
		}
	}
	return groups
}
