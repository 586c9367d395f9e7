package operators

import (
	"cmp"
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
