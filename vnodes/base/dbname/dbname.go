// Package dbname names the keyspaces that hold the schemas of a database. It may import nothing of nodedb. Start reading
// at Keyspace.
package dbname

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"
)

const (
	// Default is the database whose schemas are the keyspaces that belong to no other.
	Default = "nodedb"
	// Public is the schema that every other database has.
	Public = "public"
	// Temporary is what a session calls the schema of its temporary tables. The name of its keyspace begins with it.
	Temporary = "pg_temp"

	separator   = "__"
	maxKeyspace = 48
)

var notInName = regexp.MustCompile(`\W`)

// IsSystem reports whether a keyspace belongs to the system.
func IsSystem(keyspace string) bool {
	switch keyspace {
	case "system", "system_schema", "system_auth", "system_distributed", "system_traces", "system_virtual_schema",
		"system_views", "system_metrics":
		return true
	}
	return false
}

// IsShared reports whether a schema has the same name in every database.
func IsShared(schema string) bool {
	return IsSystem(schema) || schema == "pg_catalog" || schema == "information_schema" || IsTemporary(schema)
}

// Keyspace returns the keyspace of a schema: the database's name for Public, and otherwise database__schema. A name that
// would be invalid or ambiguous ends with a hash. The result is stored, so the rule must not change.
func Keyspace(database, schema string) string {
	if database == Default || database == "" || IsShared(schema) {
		return schema
	}
	name := database
	if schema != Public {
		name += separator + schema
	}
	ambiguous := strings.Contains(database+"_", separator) || IsShared(name)
	if len(name) <= maxKeyspace && !ambiguous && !notInName.MatchString(name) {
		return name
	}
	sum := sha256.Sum256([]byte(database + "\x00" + schema))
	name = notInName.ReplaceAllString(name, "_")
	return fmt.Sprintf("%.35s_%x", name, sum[:6])
}

// Split returns a database and a schema that a keyspace's name may stand for.
func Split(keyspace string) (database, schema string) {
	if database, schema, found := strings.Cut(keyspace, separator); found {
		return database, schema
	}
	return keyspace, Public
}

// NewTemporary returns the keyspace of the temporary tables of one of a node's sessions. Only 28 bits of session count.
func NewTemporary(node [16]byte, session uint32) string {
	return fmt.Sprintf("%s%07x", TemporaryPrefix(node), session&(1<<28-1))
}

// TemporaryPrefix is the start of all keyspaces of a node's temporary tables.
func TemporaryPrefix(node [16]byte) string { return fmt.Sprintf("%s_%x_", Temporary, node) }

// IsTemporary reports whether a keyspace is one of NewTemporary.
func IsTemporary(keyspace string) bool {
	return len(keyspace) == maxKeyspace && strings.HasPrefix(keyspace, Temporary+"_")
}
