package eval

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// A query that reads n keys has a run for each key. If each run hashed the list of those keys, that would take n² steps.

// The hash tables that runs share have so many entries. Only the first run is charged for one.
var (
	minSharedEntries = sizes.Vary("eval.minSharedEntries", 16, 1)
	maxSharedEntries = sizes.Vary("eval.maxSharedEntries", 1<<17, 4)
)

// lookupTable returns the hash table of an expression's constants. It is built once for a run, or once for all runs
// with the same Lookups if the client has sent the constants as they are, which bounds their size.
func lookupTable[V any](x *Run, e *Expr, constants []*Expr, build func() map[string]V) map[string]V {
	if known, ok := x.constants.Load(e); ok {
		return known.(map[string]V)
	}
	shares := x.Lookups != nil && (e.Op == OpInArray || len(e.Args) > minSharedEntries)
	if shares {
		if known, ok := x.Lookups.Load(e); ok {
			return known.(map[string]V)
		}
	}
	table := build()
	x.constants.Store(e, table)
	if shares && len(table) >= minSharedEntries && len(table) <= maxSharedEntries && !slices.ContainsFunc(constants, isComputed) {
		x.Lookups.Store(e, table)
	}
	return table
}

func isComputed(e *Expr) bool {
	if e.Op == OpCast || e.Op == "ARRAY" {
		return slices.ContainsFunc(e.Args, isComputed)
	}
	return e.Op != OpValue && e.Op != OpParam
}
