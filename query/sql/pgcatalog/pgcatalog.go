// Package pgcatalog presents nodedb's schema as PostgreSQL 15's pg_catalog and information_schema: their relations,
// the functions that go with them, and the names of regclass and its like. It may import query/sql/operators,
// query/postgres/settings and lower layers. Start reading at Catalog, then table.go and objects.go.
//
// Invariants:
//  1. An OID is a function of the schema and the database alone, so all nodes agree on it, and no two objects share one (objects.go).
//  2. Rows are made when a query runs, and only with the columns that it needs. Plans hold none.
//  3. What a role may see is decided when a query runs, by the role that runs it (roles.go).
package pgcatalog

import (
	"context"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// The catalog's own schemas.
const (
	PGCatalog         = "pg_catalog"
	InformationSchema = "information_schema"
)

// Catalog is the schema as one statement sees it. It is immutable.
type Catalog struct {
	Schema  *schema.Catalog
	Session *settings.Session
	Path    []string // the schemas of the search path
	Binder  Binder
}

// Binder is what the catalog needs of package sql.
type Binder interface {
	// ColumnType returns the OID of the type in which a column of a table is sent to clients.
	ColumnType(t *schema.Table, c *schema.Column) int64
	// TypeOID returns the OID of the type in which values are sent to clients.
	TypeOID(t *types.Type) int64
	// ExpressionType is TypeOID for an expression of a table, or 0 if that cannot be bound.
	ExpressionType(x *eval.Run, t *schema.Table, e *schema.Expression) int64
	View(x *eval.Run, k *schema.Keyspace, name string) View
}

// View is a SQL view. One that can't be bound has no columns.
type View struct {
	Query string
	Names []string
	Types []*types.Type
	Reads [][2]string // the keyspaces and names of its tables and views

	// For each of its columns, the one of a table that it shows unchanged, or nil. Both are empty if there is none.
	Tables  []*schema.Table
	Columns []*schema.Column
}

// Host is what only the node knows. It is in Run.Host.
type Host interface {
	// Role returns the role that runs the query, or "", and whether permissions are enforced.
	Role() (name string, enforced bool)
	// TableBytes estimates the size of this node's replica of a table.
	TableBytes(t *schema.Table) int64
	Activity() []Activity
	LockService() *locks.Service
	// SequencePosition is that of exec.Executor.
	SequencePosition(ctx context.Context, t *schema.Table, c *schema.Column) (last int64, called bool, err error)
}

// Activity is a SQL query that runs on this node.
type Activity struct {
	Role, Text string
	Session    *settings.Session // nil if it is not from a PostgreSQL connection
	Start      time.Time
	Waits      bool // for its client

	// Only a statement that may take long has these.
	Kind     string
	Tables   []*schema.Table
	Progress *activity.Step
}

// reader is a catalog while a query runs.
type reader struct {
	*Catalog
	*objects
	x    *eval.Run
	host Host
}

func (c *Catalog) reader(x *eval.Run) *reader {
	r := &reader{Catalog: c, objects: objectsOf(c.Schema, c.Session), x: x}
	if x != nil {
		r.host, _ = x.Host.(Host)
	}
	return r
}

// inPath reports whether names of a schema can be used without it.
func (c *Catalog) inPath(namespace string) bool {
	return namespace == PGCatalog || slices.Contains(c.Path, namespace)
}

// orNull returns NULL for an empty text.
func orNull(s string) any {
	if s == "" {
		return nil
	}
	return s
}

func choose[T any](first bool, a, b T) T {
	if first {
		return a
	}
	return b
}
