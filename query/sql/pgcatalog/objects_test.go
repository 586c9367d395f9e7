package pgcatalog

import (
	"encoding/binary"
	"strconv"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// tableWithID makes a table whose name sorts before those of the tables made earlier.
func tableWithID(n int) *schema.Table {
	t := &schema.Table{Keyspace: "ks", Name: "t" + strconv.Itoa(9_999_999-n), Storage: row.StorageID(n)}
	t.PartitionKey = []*schema.Column{{Name: "k", Type: types.IntType}}
	binary.BigEndian.PutUint64(t.ID[:], uint64(n))
	return t.Index()
}

func catalogOf(tables ...*schema.Table) *schema.Catalog {
	k := &schema.Keyspace{Name: "ks"}
	for _, t := range tables {
		k.Tables = k.Tables.With(t)
	}
	return &schema.Catalog{Keyspaces: map[string]*schema.Keyspace{"ks": k}}
}

func TestANewTableWithTheSameHashGetsAnotherOID(t *testing.T) {
	var older, newer *schema.Table
	for n, seen := 1, map[int64]int{}; newer == nil; n++ {
		id := tableWithID(n).ID
		hash := (&objects{byOID: map[int64]any{}}).assign(n, "table", string(id[:]))
		if seen[hash] != 0 {
			older, newer = tableWithID(seen[hash]), tableWithID(n)
		}
		seen[hash] = n
	}
	oidOf := func(table *schema.Table, among ...*schema.Table) int64 {
		return objectsOf(catalogOf(among...), nil).byName[[2]string{"ks", table.Name}].oid
	}
	alone := oidOf(older, older)
	if oidOf(newer, newer) != alone {
		t.Fatal("the tables do not collide")
	}
	if kept, other := oidOf(older, older, newer), oidOf(newer, older, newer); kept != alone || other == alone {
		t.Errorf("the older table had %d; together they have %d and %d", alone, kept, other)
	}
}
