package cells

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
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

	Automatic bool // its replication factors follow the number of nodes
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
	var kind KeyspaceKind
	if err == nil && res.Next() && len(res.Row()) > 0 {
		definition := string(res.Row()[len(res.Row())-1])
		if m := kindOptions.FindStringSubmatch(definition); m != nil {
			kind = KeyspaceKind{SQL: true, Database: strings.ReplaceAll(m[1], "''", "'"), Options: m[0]}
		}
		kind.Automatic = strings.Contains(definition, schema.AutoReplicationClause)
	}
	return kind, nil
}

// AutoReplication returns what follows "WITH replication =" for a keyspace with automatic replication. nodes has the
// number of nodes that own tokens in each datacenter.
func AutoReplication(nodes map[string]int) string {
	options := []string{"'class': 'NetworkTopologyStrategy'"}
	for _, dc := range slices.Sorted(maps.Keys(nodes)) {
		options = append(options, fmt.Sprintf("%s: %d", types.QuoteString(dc), min(nodes[dc], schema.AutoReplicas)))
	}
	return "{" + strings.Join(options, ", ") + "}" + schema.AutoReplicationClause
}

// CreateKeyspace runs a CREATE KEYSPACE statement, and returns what it has run. A server that does not know automatic
// replication gets the statement without that option.
func CreateKeyspace(statement string, run func(string) (*wire.Result, error)) (string, error) {
	_, err := run(statement)
	fixed := strings.Replace(statement, schema.AutoReplicationClause, "", 1)
	if refusal, ok := errors.AsType[*wire.Error](err); ok && refusal.Code == wire.CodeSyntax && fixed != statement {
		_, err = run(fixed)
		return fixed, err
	}
	return statement, err
}
