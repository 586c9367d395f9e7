package schema

import "github.com/nodedb/nodedb/vnodes/base/dbname"

// The internal keyspaces are ordinary keyspaces that nodedb creates for itself, and whose replication it manages.
const (
	// AnswersKeyspace holds the answers to HTTP requests with an Idempotency-Key.
	AnswersKeyspace = "nodedb_http"
	// ImportKeyspace holds the progress of imports.
	ImportKeyspace = "nodedb_import"
)

// IsInternalKeyspace reports whether nodedb manages a keyspace's replication.
func IsInternalKeyspace(name string) bool { return name == AnswersKeyspace || name == ImportKeyspace }

// IsTransient reports whether a keyspace has only short-lived rows, which snapshots and backups leave out.
func IsTransient(name string) bool { return name == AnswersKeyspace || dbname.IsTemporary(name) }
