package recheck

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// maxListed bounds the rows that are kept for each violated constraint.
const maxListed = 100

// wholeObjects stands for the constraint of a bucket. The Key of its rows is the key of an object.
const wholeObjects = "the rule that an S3 object has all its chunks"

// findings are the violations in one table, by constraint.
type findings map[string]finding

type finding struct {
	rows   int
	listed []constraints.RowKey
}

func (all findings) add(constraint string, rows ...constraints.RowKey) {
	f := all[constraint]
	f.rows += len(rows)
	f.listed = append(f.listed, rows[:min(len(rows), maxListed-len(f.listed))]...)
	all[constraint] = f
}

// validate checks the next page of a table. The task is done if the whole table has no violation.
func (k *Keeper) validate(ctx context.Context, t *schema.Table, w *task) (done bool, _ error) {
	if slices.ContainsFunc(t.ConstraintStorages(), func(id row.StorageID) bool { return k.taskOf(id) != nil }) {
		return false, errors.New("its indexes are not rebuilt yet")
	}
	if w.after == nil {
		w.found = findings{}
		if err := k.checkObjects(ctx, t, w.found); err != nil {
			return false, err
		}
	}
	if constraints.Exist(t) {
		found, next, err := k.ordinary.Constraints(ctx, nil).ValidatePage(t, w.after)
		if err != nil {
			return false, err
		}
		for constraint, rows := range found {
			w.found.add(constraint, rows...)
		}
		if next != nil {
			w.after = next
			return false, nil
		}
	}
	w.after = nil
	k.log(t, w.found)
	k.report(w, w.found, len(w.found) > 0)
	return len(w.found) == 0, nil
}

// checkObjects reads all objects, if the table is a bucket.
func (k *Keeper) checkObjects(ctx context.Context, t *schema.Table, found findings) error {
	if !t.Has(schema.TraitBucket) {
		return nil
	}
	b, err := k.Objects().Open(t.Keyspace, t.Name)
	if err != nil {
		return err
	}
	visit := func(key string, damage error) error {
		if damage != nil {
			found.add(wholeObjects, constraints.RowKey{Key: []byte(key)})
		}
		return nil
	}
	return b.Check(ctx, visit, func(int) error {
		if len(k.wake) > 0 && k.tasks()[0].suspended != 0 {
			return errors.New("an index has to be rebuilt first")
		}
		return ctx.Err()
	})
}

// review looks at the listed rows again. A further scan fills a list that has room for unlisted rows, and confirms that
// a constraint holds: it may only have been renamed.
func (k *Keeper) review(ctx context.Context, t *schema.Table, w *task) error {
	left, scanned := findings{}, true
	for _, constraint := range slices.Sorted(maps.Keys(w.reported)) {
		was := w.reported[constraint]
		listed, err := k.stillViolating(ctx, t, constraint, was.listed)
		if err != nil {
			return err
		}
		unlisted := was.rows - len(was.listed)
		if rows := len(listed) + unlisted; rows > 0 {
			left[constraint] = finding{rows: rows, listed: listed}
		}
		if len(listed) == 0 || unlisted > 0 && len(listed) < len(was.listed) {
			scanned = false
		}
	}
	if k.report(w, left, scanned); !scanned {
		k.Wake()
	}
	return nil
}

func (k *Keeper) stillViolating(
	ctx context.Context, t *schema.Table, constraint string, rows []constraints.RowKey,
) (left []constraints.RowKey, _ error) {
	if constraint != wholeObjects {
		found, err := k.ordinary.Constraints(ctx, nil).ValidateRows(t, rows)
		return found[constraint], err
	}
	b, err := k.Objects().Open(t.Keyspace, t.Name)
	if err != nil {
		return nil, err
	}
	for _, object := range rows {
		damaged, err := b.IsDamaged(ctx, string(object.Key))
		if err != nil {
			return nil, err
		}
		if damaged {
			left = append(left, object)
		}
	}
	return left, nil
}

func (k *Keeper) report(w *task, found findings, scanned bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	w.reported, w.scanned = found, scanned
}
