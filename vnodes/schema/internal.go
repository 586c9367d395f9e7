package schema

// The internal keyspaces are ordinary keyspaces that nodedb creates for itself, and whose replication it manages.
const (
	// AnswersKeyspace holds the answers to HTTP requests with an Idempotency-Key.
	AnswersKeyspace = "nodedb_http"
	// ImportKeyspace holds the progress of imports.
	ImportKeyspace = "nodedb_import"
)

// IsInternalKeyspace reports whether nodedb manages a keyspace's replication.
func IsInternalKeyspace(name string) bool { return name == AnswersKeyspace || name == ImportKeyspace }
