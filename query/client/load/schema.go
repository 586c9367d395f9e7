package load

import (
	"context"
	"strings"

	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// keptTypes declare CQL's meanings of the type names that have another one in a keyspace made by CREATE SCHEMA.
var keptTypes = map[types.Kind]string{types.Float: " SQL TYPE 'real'", types.Timestamp: " SQL TYPE 'timestamp with time zone'"}

// isSQLSchema reports whether CREATE SCHEMA made a keyspace. One that cannot be described was not.
func isSQLSchema(ctx context.Context, conn Conn, keyspace string) (bool, error) {
	res, err := conn.Query(ctx, "DESCRIBE ONLY KEYSPACE "+types.QuoteName(keyspace), &wire.Params{Consistency: 1})
	switch {
	case err != nil && session.Passing(err):
		return false, err
	case err != nil || !res.Next():
		return false, nil
	}
	row := res.Row()
	return len(row) > 0 && strings.HasSuffix(string(row[len(row)-1]), " AND sql_schema = true;"), nil
}
