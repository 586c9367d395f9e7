package undo

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A row is contested if another row has the unique value that the undo would give it. That row may be undone too, so
// contested rows are tried again at the end, each after the rows that it waits for.

const (
	// maxContestedBytes bounds the rows that wait for a unique value. Later ones are skipped at once.
	maxContestedBytes = 32 << 20
	// rowOverhead is about what an undoneRow takes beside its cells.
	rowOverhead = 1 << 10
)

// contest keeps a row for retryContested, or skips it if there is no room.
func (r *run) contest(u *undoneRow) error {
	if r.contestedBytes += rowOverhead + u.size(); r.contestedBytes > maxContestedBytes {
		return r.skipDuplicates(u)
	}
	r.contested = append(r.contested, u)
	return nil
}

func (r *run) skipDuplicates(rows ...*undoneRow) error {
	for _, u := range rows {
		u.skip("another row has its values in a unique index now")
	}
	return r.reportAll(rows, nil)
}

func (r *run) retryContested(ctx context.Context) error {
	waits, err := waitsOf(r.access.Table, r.contested, r.Executor.Cluster().Seconds())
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
			err = r.skipDuplicates(rows...)
		} else if err = r.commit(ctx, rows); isDuplicate(err) {
			err = r.skipDuplicates(rows...)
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

// waitsOf returns for each row the positions of the rows that have its unique values now.
func waitsOf(t *schema.Table, rows []*undoneRow, now int64) ([][]int, error) {
	waits := make([][]int, len(rows))
	for _, x := range t.Uniques() {
		claim := func(u *undoneRow, v row.View) string {
			return string(t.ClaimKey(x, t.UniqueValues(x, u.key, u.clustering, v, now)))
		}
		holders := map[string]int{}
		for i, u := range rows {
			holders[claim(u, u.current)] = i
		}
		delete(holders, "") // a row with a null claims nothing
		for i, u := range rows {
			undone, err := row.Merge(nil, u.current, u.fragment)
			if err != nil {
				return nil, err
			}
			if holder, held := holders[claim(u, undone)]; held {
				waits[i] = append(waits[i], holder)
			}
		}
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
