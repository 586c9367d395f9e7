package backup

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// cuts says, for some user types by name, with how many of their fields they have to be created.
//
// ALTER TYPE … ADD accepts fields that CREATE TABLE refuses: a collection that is not frozen in the type of a column that is
// not frozen, and a duration in the type of a key column. A restore reaches such a schema the way the user did: it creates
// the type without those fields, then the table, and then adds the fields.
type cuts map[string]int

// require records the cuts without which a table cannot be created, and reports whether there are any.
func (c cuts) require(t *schema.Table) (some bool) {
	for _, column := range t.Columns {
		if column.Kind < schema.Static && column.Type.Contains(types.Duration) {
			some = c.cutDurations(column.Type) || some
		}
		if column.Type.Kind == types.UDT && column.Type.IsMultiCell() {
			if i := slices.IndexFunc(column.Type.Elems, (*types.Type).IsMultiCell); i > 0 {
				c.cut(column.Type, i)
				some = true
			}
		}
	}
	return some
}

func (c cuts) cut(t *types.Type, fields int) {
	if before, ok := c[t.Name]; !ok || fields < before {
		c[t.Name] = fields
	}
}

// cutDurations cuts the user types in t so that no duration is left in it, and reports whether that is possible.
func (c cuts) cutDurations(t *types.Type) bool {
	for i, inner := range t.Elems {
		if c.cutDurations(inner) {
			continue
		}
		if t.Kind != types.UDT || i == 0 {
			return false
		}
		c.cut(t, i)
		break
	}
	return t.Kind != types.Duration
}

func firstFields(t *types.Type, n int) *types.Type {
	short := *t
	short.Fields, short.Elems = t.Fields[:n], t.Elems[:n]
	return &short
}

// createTypes creates the user types that the keyspace lacks, and finds those that it has in a form that doesn't fit. It
// returns the statements that add the fields that were cut.
func (k *keyspacePlanner) createTypes(cuts cuts) (additions []string, err error) {
	lasting, newest := lastingTypes(k.from, k.keyspace()), k.backup.Keyspaces[k.from.Name]
	if newest != k.from { // the cluster may have got a type from a newer backup
		for name := range lastingTypes(k.from, newest) {
			if live := k.keyspace().Types[name]; live != nil && fieldsOf(live) == fieldsOf(newest.Types[name]) {
				lasting[name] = true
			}
		}
	}
	for _, name := range k.from.TypesInOrder() {
		whole, live := k.from.Types[name], k.keyspace().Types[name]
		fields, isCut := cuts[name]
		switch {
		case !isCut:
			fields = len(whole.Fields)
		case live != nil: // from a restore that was cut off before it had added all fields
			fields = max(fields, min(len(live.Fields), len(whole.Fields)))
		}
		t := firstFields(whole, fields)
		misfit := k.misfitIn(whole)
		if misfit == nil && live != nil {
			misfit = fitType(t, live, lasting[name])
		}
		if misfit != nil {
			k.misfits[name] = misfit
			k.note("Type %s.%s is not restored: %v.", k.name, name, misfit)
			continue
		}
		qualified := types.QuoteName(k.name) + "." + types.QuoteName(name)
		if live == nil {
			if err := k.add(&k.before, fmt.Sprintf("CREATE TYPE IF NOT EXISTS %s (%s)", qualified, fieldsOf(t))); err != nil {
				return nil, err
			}
		}
		for i := fields; i < len(whole.Fields); i++ {
			additions = append(additions, fmt.Sprintf("ALTER TYPE %s ADD %s %s", qualified, types.QuoteName(whole.Fields[i]), whole.Elems[i]))
		}
	}
	return additions, nil
}

// misfitIn says why a user type in t doesn't fit the cluster's, or returns nil.
func (k *keyspacePlanner) misfitIn(t *types.Type) error {
	for _, inner := range userTypes(t) {
		if err := k.misfits[inner.Name]; err != nil {
			return err
		}
	}
	return nil
}

// createFunctions creates the functions and aggregates that the keyspace lacks. No row depends on them.
func (k *keyspacePlanner) createFunctions() {
	for _, aggregates := range []bool{false, true} {
		for _, f := range k.from.Functions {
			if f.Aggregate == aggregates {
				k.createFunction(f)
			}
		}
	}
}

func (k *keyspacePlanner) createFunction(f *schema.Function) {
	what := f.Kind() + " " + k.name + "." + f.Signature()
	for _, text := range append(f.StateArgs(), f.Returns) {
		if t, err := k.from.Type(text); err == nil && k.misfitIn(t) != nil {
			k.note("%s is skipped: %v.", what, k.misfitIn(t))
			return
		}
	}
	create := f.Create(k.keyspace())
	if live := k.keyspace().Function(f.Name, f.Args); live == nil {
		k.addOrLeaveOut(&k.before, what, unlessThere(strings.ToUpper(f.Kind()), create))
	} else if live.Create(k.keyspace()) != create {
		k.note("%s differs from the one in the backup, and is left unchanged.", what)
	}
}
