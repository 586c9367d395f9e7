package build

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// CreateKeyspace creates a keyspace with automatic replication unless it exists. nodes has the number of nodes in each
// datacenter.
func CreateKeyspace(name string, nodes map[string]int) *cql.CreateKeyspace {
	replication := MapOption("replication", cql.Pair{Key: "class", Value: "NetworkTopologyStrategy"})
	for _, dc := range slices.Sorted(maps.Keys(nodes)) {
		factor := min(nodes[dc], schema.AutoReplicas)
		replication.Map = append(replication.Map, cql.Pair{Key: dc, Value: strconv.Itoa(factor)})
	}
	options := []cql.Property{replication, Option(schema.AutoReplicationOption, true)}
	return &cql.CreateKeyspace{Name: name, IfNotExists: true, Options: options}
}

// CreateTable creates a table from the columns of its partition key, its clustering columns, and the others.
func CreateTable(table cql.Name, partition, clustering, others []cql.ColumnDef, options ...cql.Property) *cql.CreateTable {
	name := func(c cql.ColumnDef) cql.Ident { return c.Name }
	return &cql.CreateTable{
		Table: table, Columns: slices.Concat(partition, clustering, others),
		PartitionKey: each(partition, name), Clustering: each(clustering, name), Options: options,
	}
}

// CreateIndex creates an index of some columns. An empty name leaves it to the database.
func CreateIndex(table cql.Name, name string, columns ...string) *cql.CreateIndex {
	targets := each(columns, func(c string) cql.IndexTarget { return cql.IndexTarget{Column: ident(c)} })
	return &cql.CreateIndex{Table: table, Index: ident(name), Targets: targets}
}

// SetOptions changes options of a table.
func SetOptions(table cql.Name, options ...cql.Property) *cql.AlterTable {
	return &cql.AlterTable{Table: table, Options: options}
}

// AddColumns adds those of some columns that a table lacks.
func AddColumns(table cql.Name, columns []cql.ColumnDef) *cql.AlterTable {
	return &cql.AlterTable{Table: table, Add: columns, AddIfNotExists: true}
}

// Option is an option of a table with one value.
func Option[T string | int | bool](name string, value T) cql.Property {
	_, quoted := any(value).(string)
	return cql.Property{Name: name, Text: fmt.Sprint(value), Quoted: quoted}
}

// MapOption is an option whose value is a map.
func MapOption(name string, entries ...cql.Pair) cql.Property {
	return cql.Property{Name: name, IsMap: true, Map: entries}
}

// IndexOptions is the WITH clause of an index, or nil if it has no options.
func IndexOptions(options map[string]string) []cql.Property {
	if len(options) == 0 {
		return nil
	}
	entry := func(name string) cql.Pair { return cql.Pair{Key: name, Value: options[name]} }
	return []cql.Property{MapOption("options", each(slices.Sorted(maps.Keys(options)), entry)...)}
}

// Define defines a column.
func Define(name string, t *types.Type) cql.ColumnDef {
	return cql.ColumnDef{Name: ident(name), Type: TypeName(t)}
}

var genericNames = map[types.Kind]string{
	types.List: "list", types.Set: "set", types.Map: "map", types.Tuple: "tuple", types.Vector: "vector",
}

// TypeName names a type. A user type is looked up in the keyspace of the statement's table.
func TypeName(t *types.Type) *cql.TypeName {
	name := &cql.TypeName{Name: t.Name, Custom: t.Kind == types.Custom}
	if generic, ok := genericNames[t.Kind]; ok {
		name.Name, name.Args, name.Dim = generic, each(t.Elems, TypeName), t.Dim
	} else if t.Kind != types.UDT && !name.Custom {
		name.Name = t.String()
	}
	if t.Kind == types.Tuple || t.Frozen && (t.IsCollection() || t.Kind == types.UDT) {
		return &cql.TypeName{Name: "frozen", Args: []*cql.TypeName{name}}
	}
	return name
}
