package eval

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// SQL orders values as PostgreSQL does, and storage orders keys as Cassandra does. They differ for these types:
//
//	uuid           SQL: by bytes.         Storage: by version, and version 1 by time.
//	inet           SQL: IPv4 before IPv6. Storage: by bytes.
//	float, double  SQL: -0 equals 0.      Storage: -0 is before 0.
//
// A timeuuid, which PostgreSQL lacks, is ordered by time in both.

// TimeOrderedUUID is the type in which a timeuuid is compared with a uuid. It has Cassandra's order.
var TimeOrderedUUID = SQLType("time-ordered uuid", types.UUIDType)

// HasStoredOrder reports whether keys of a type are stored in SQL's order.
func HasStoredOrder(t *types.Type) bool {
	switch t.Kind {
	case types.UUID, types.Inet, types.Float, types.Double:
		return false
	}
	return !slices.ContainsFunc(t.Elems, func(e *types.Type) bool { return !HasStoredOrder(e) })
}

func compareAddresses(a, b string) int {
	return cmp.Or(cmp.Compare(len(a), len(b)), strings.Compare(a, b))
}

// Order is one key of a sort.
type Order struct {
	By               *Expr
	Desc, NullsFirst bool
}

// KeysOf returns the expressions of an order.
func KeysOf(order []Order) (list []*Expr) {
	for _, o := range order {
		list = append(list, o.By)
	}
	return list
}

// Compare orders value i of a and value j of b, either of which may be NULL.
func (o *Order) Compare(a *Vector, i int, b *Vector, j int) int {
	switch {
	case a.Null[i] && b.Null[j]:
		return 0
	case a.Null[i] || b.Null[j]:
		return 1 - 2*int(Truth(a.Null[i] == o.NullsFirst))
	case o.Desc:
		return compare(b, j, a, i)
	}
	return compare(a, i, b, j)
}

// CompareRows orders row i of the keys a and row j of the keys b.
func CompareRows(order []Order, a []*Vector, i int, b []*Vector, j int) int {
	for k := range order {
		if c := order[k].Compare(a[k], i, b[k], j); c != 0 {
			return c
		}
	}
	return 0
}

// RowsBefore returns the rows that sort before the only row of limit.
func RowsBefore(order []Order, keys, limit []*Vector) (rows []int32) {
	open := UpTo(len(keys[0].Null)) // equal so far
	for k := 0; k < len(order) && len(open) > 0; k++ {
		v, with, n := keys[k], limit[k], 0
		if v.Class == Ints && !with.Null[0] && !v.HasNulls() {
			flip := -Truth(order[k].Desc) // ^n turns the order around
			values, bound := v.I, with.I[0]^flip
			for _, r := range open {
				if values[r]^flip < bound {
					rows = append(rows, r)
				}
				open[n] = r
				n += int(Truth(values[r]^flip == bound))
			}
		} else {
			for _, r := range open {
				c := order[k].Compare(v, int(r), with, 0)
				if c < 0 {
					rows = append(rows, r)
				}
				open[n] = r
				n += int(Truth(c == 0))
			}
		}
		open = open[:n]
	}
	slices.Sort(rows)
	return rows
}

// SortedRows gives n rows in the order of their keys; equal ones stay as they came.
func (x *Run) SortedRows(order []Order, keys []*Vector, n int) []int32 {
	rows, steps := UpTo(n), 0
	slices.SortFunc(rows, func(i, j int32) int {
		if steps++; steps%(2*ShortRows) == 0 {
			x.Checkpoint()
		}
		if c := CompareRows(order, keys, int(i), keys, int(j)); c != 0 {
			return c
		}
		return int(i - j)
	})
	return rows
}

// sortNumbers puts into list[from:to] what slices.Sort would, in short steps: it is quicksort of the parts that reach
// there. REQUIRES: none is NaN.
func sortNumbers[T int64 | float64](x *Run, list []T, from, to int) {
	for from < len(list) && to > 0 {
		if len(list) <= ShortRows {
			x.Checkpoint()
			slices.Sort(list)
			return
		}
		pivot, below, above := list[rand.IntN(len(list))], 0, len(list)
		for i, steps := 0, 0; i < above; steps++ {
			if steps%ShortValues == 0 {
				x.Checkpoint()
			}
			switch v := list[i]; {
			case v < pivot:
				list[i], list[below] = list[below], v
				i, below = i+1, below+1
			case v > pivot:
				above--
				list[i], list[above] = list[above], v
			default:
				i++
			}
		}
		sortNumbers(x, list[:below], from, to)
		list, from, to = list[above:], from-above, to-above
	}
}
