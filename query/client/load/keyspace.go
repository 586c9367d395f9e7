package load

import (
	"context"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// missingKeyspace returns the statement that creates a keyspace, or "" if the keyspace exists.
func missingKeyspace(ctx context.Context, conn Conn, name string) (string, error) {
	found, err := firstColumn(ctx, conn, "SELECT keyspace_name FROM system_schema.keyspaces WHERE keyspace_name = ?",
		[]byte(name))
	if err != nil || len(found) > 0 {
		return "", err
	}
	var dataCenters []string
	for _, table := range []string{"system.local", "system.peers"} {
		res, err := conn.Query(ctx, "SELECT data_center, tokens FROM "+table, &wire.Params{Consistency: 1})
		if err != nil {
			return "", err
		}
		for res.Next() {
			if tokens := res.Row()[1]; len(tokens) > 0 && types.Count(tokens) > 0 { // a node of weight 0 holds no replica
				dataCenters = append(dataCenters, string(res.Row()[0]))
			}
		}
		if err := res.Err(); err != nil {
			return "", err
		}
	}
	return keyspaceStatement(name, dataCenters), nil
}

// keyspaceStatement takes the data center of each node.
func keyspaceStatement(name string, dataCenters []string) string {
	nodes := map[string]int{}
	for _, dc := range dataCenters {
		nodes[dc]++
	}
	return "CREATE KEYSPACE IF NOT EXISTS " + types.QuoteName(name) + " WITH replication = " + cells.AutoReplication(nodes)
}

// firstColumn returns the first value of each row, without nulls.
func firstColumn(ctx context.Context, conn Conn, cql string, values ...[]byte) (texts []string, err error) {
	res, err := conn.Query(ctx, cql, &wire.Params{Consistency: 1, Values: values})
	if err != nil {
		return nil, err
	}
	for res.Next() {
		if v := res.Row()[0]; v != nil {
			texts = append(texts, string(v))
		}
	}
	return texts, res.Err()
}

// keptTypes declare CQL's meanings of the type names that have another one in a keyspace made by CREATE SCHEMA.
var keptTypes = map[types.Kind]string{types.Float: " SQL TYPE 'real'", types.Timestamp: " SQL TYPE 'timestamp with time zone'"}
