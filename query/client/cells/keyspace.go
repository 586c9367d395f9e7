package cells

import (
	"regexp"
	"strings"

	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// KeyspaceKind says whether SQL has made a keyspace. The zero value is a keyspace of CQL.
type KeyspaceKind struct {
	SQL      bool   // it is a schema
	Database string // the database of that schema, or ""
	Options  string // what CREATE KEYSPACE requires after the replication, to make a keyspace of this kind
}

// KeyspaceKindQuery returns the statement whose result KeyspaceKindOf reads.
func KeyspaceKindQuery(keyspace string) string {
	return "DESCRIBE ONLY KEYSPACE " + types.QuoteName(keyspace)
}

var kindOptions = regexp.MustCompile(` AND ` + schema.SQLSchemaOption + ` = true` +
	`(?: AND ` + schema.DatabaseOption + ` = \{'name': '((?:[^']|'')*)', 'schema': '(?:[^']|'')*'\})?`)

// KeyspaceKindOf reads the outcome of KeyspaceKindQuery. A keyspace that the server cannot describe has the zero kind.
func KeyspaceKindOf(res *wire.Result, err error) (KeyspaceKind, error) {
	if err != nil && session.Passing(err) {
		return KeyspaceKind{}, err
	}
	if err == nil && res.Next() && len(res.Row()) > 0 {
		if m := kindOptions.FindStringSubmatch(string(res.Row()[len(res.Row())-1])); m != nil {
			return KeyspaceKind{SQL: true, Database: strings.ReplaceAll(m[1], "''", "'"), Options: m[0]}, nil
		}
	}
	return KeyspaceKind{}, nil
}
