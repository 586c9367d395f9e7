package load

import (
	"context"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/vnodes/types"
)

// missingKeyspace returns the statement that creates a keyspace, or "" if the keyspace exists.
func missingKeyspace(ctx context.Context, conn Conn, name string) (string, error) {
	found, err := queryRows(ctx, conn, 1, "SELECT keyspace_name FROM system_schema.keyspaces WHERE keyspace_name = ?", []byte(name))
	if err != nil || len(found) > 0 {
		return "", err
	}
	var dataCenters []string
	for _, table := range []string{"system.local", "system.peers"} {
		nodes, err := queryRows(ctx, conn, 1, "SELECT data_center, tokens FROM "+table)
		if err != nil {
			return "", err
		}
		for _, node := range nodes {
			if tokens := node[1]; len(tokens) > 0 && types.Count(tokens) > 0 { // a node of weight 0 holds no replica
				dataCenters = append(dataCenters, string(node[0]))
			}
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

// keptTypes declare CQL's meanings of the type names that have another one in a keyspace made by CREATE SCHEMA.
var keptTypes = map[types.Kind]string{types.Float: " SQL TYPE 'real'", types.Timestamp: " SQL TYPE 'timestamp with time zone'"}
