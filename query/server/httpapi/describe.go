package httpapi

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strings"
	"uuid"

	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

func (s *Server) ring(w http.ResponseWriter, r *http.Request) {
	ring, err := s.opts.Ring(r.Context())
	if err != nil {
		refuse(w, problemOf(err))
		return
	}
	if ring.Nodes == nil {
		ring.Nodes = []ringstatus.RingNode{}
	}
	answerJSON(w, ring)
}

// Schema is what GET /v1/schema answers.
type Schema struct {
	Epoch     uint64     `json:"epoch" doc:"number of the metadata entry that last changed the schema"`
	Version   string     `json:"version" doc:"equal on all nodes that have this schema"`
	Keyspaces []Keyspace `json:"keyspaces" nullable:"false" doc:"by name"`
}

// Keyspace of a Schema.
type Keyspace struct {
	Name          string            `json:"name"`
	Replication   map[string]string `json:"replication" nullable:"false" doc:"class, and replication_factor or a factor for each datacenter"`
	DurableWrites bool              `json:"durable_writes"`
	Automatic     bool              `json:"auto_replication,omitempty" doc:"the factors follow the number of nodes"`
	Tables        []Table           `json:"tables" nullable:"false" doc:"by name"`
	Types         []UserType        `json:"types" nullable:"false" doc:"user types, by name"`

	Database string `json:"database,omitempty" doc:"the database of which this keyspace is a schema"`
	Schema   string `json:"schema,omitempty" doc:"its name in that database"`

	Internal  bool `json:"internal,omitempty" doc:"nodedb keeps its own data in it"`
	Temporary bool `json:"temporary,omitempty" doc:"it has the temporary tables of a SQL session"`
}

// Table of a Keyspace.
type Table struct {
	Name           string        `json:"name"`
	ID             string        `json:"id"`
	Columns        []TableColumn `json:"columns" nullable:"false" doc:"the key, then the others by name"`
	PartitionKey   []string      `json:"partition_key" nullable:"false"`
	ClusteringKey  []string      `json:"clustering_key" nullable:"false"`
	Comment        string        `json:"comment"`
	DefaultTTL     int32         `json:"default_time_to_live" doc:"seconds; 0: none"`
	GCGraceSeconds int32         `json:"gc_grace_seconds"`
	Memory         bool          `json:"memory" doc:"kept in memory only"`

	Series bool `json:"series,omitempty" doc:"a series or log table, whose first clustering column is the time"`
	CDC    bool `json:"cdc,omitempty" doc:"the table has a change log"`

	FullName string `json:"full_name" doc:"KEYSPACE.TABLE or DATABASE.SCHEMA.TABLE, which all commands and routes accept"`

	Kind    string   `json:"kind" doc:"the table's traits, such as series, with commas between them; plain if it has none"`
	Options []string `json:"options,omitempty" doc:"the options that differ from their defaults, each as name = value in CQL"`

	DeclaredOrder []string `json:"declared_order" nullable:"false" doc:"names of the columns in the order of CREATE TABLE, without a hidden key"`

	Sequence bool          `json:"sequence,omitempty" doc:"it stands for a sequence of CREATE SEQUENCE"`
	Holds    string        `json:"holds,omitempty" doc:"only of an internal table: what it holds, such as rollups"`
	PartOf   string        `json:"part_of,omitempty" doc:"the table of this keyspace that owns this internal table"`
	Hidden   []HiddenTable `json:"hidden_tables,omitempty" doc:"the tables of its constraints, global indexes and logs"`
}

// TableColumn of a Table.
type TableColumn struct {
	Name  string `json:"name"`
	Type  string `json:"type" doc:"CQL type"`
	Kind  string `json:"kind" enum:"partition_key,clustering,static,regular"`
	Order string `json:"clustering_order" enum:"asc,desc,none"`

	SQLType string `json:"sql_type,omitempty" doc:"the declared type of PostgreSQL, where it says more than type"`
	Default string `json:"default,omitempty" doc:"a CQL term"`
	NotNull bool   `json:"not_null,omitempty" doc:"declared NOT NULL; a key column is never null either"`
	Comment string `json:"comment,omitempty"`

	DeclaredType string `json:"declared_type,omitempty" doc:"in a schema or a database: the type as PostgreSQL names it"`
}

// UserType of a Keyspace.
type UserType struct {
	Name   string  `json:"name"`
	Fields []Field `json:"fields" nullable:"false"`
}

// Field of a UserType.
type Field struct {
	Name string `json:"name"`
	Type string `json:"type" doc:"CQL type"`
}

func (s *Server) schema(w http.ResponseWriter, _ *http.Request) {
	answerJSON(w, describe(s.opts.Catalog()))
}

func describe(c *schema.Catalog) Schema {
	out := Schema{Epoch: c.Epoch, Version: uuid.UUID(c.Digest).String(), Keyspaces: []Keyspace{}}
	for _, name := range slices.Sorted(maps.Keys(c.Keyspaces)) {
		out.Keyspaces = append(out.Keyspaces, describeKeyspace(c, c.Keyspaces[name]))
	}
	return out
}

func describeKeyspace(c *schema.Catalog, ks *schema.Keyspace) Keyspace {
	out := Keyspace{Name: ks.Name, Replication: map[string]string{"class": ks.Class}, DurableWrites: ks.DurableWrites, Tables: []Table{}, Types: []UserType{}}
	out.Database, out.Schema = ks.Place.Database, ks.Place.Schema
	out.Internal, out.Temporary = schema.IsInternalKeyspace(ks.Name), dbname.IsTemporary(ks.Name)
	maps.Copy(out.Replication, ks.Options)
	out.Replication["class"], out.Automatic = ks.Class, ks.Automatic()
	for _, t := range ks.Tables.Sorted() {
		table := describeTable(t)
		table.Holds, table.PartOf = purposeOf(ks, t)
		table.Sequence, table.Hidden = t.Options.IsSequence(), hiddenTablesOf(c, t)
		out.Tables = append(out.Tables, table)
	}
	for _, name := range slices.Sorted(maps.Keys(ks.Types)) {
		t := UserType{Name: name, Fields: []Field{}}
		for i, field := range ks.Types[name].Fields {
			t.Fields = append(t.Fields, Field{field, ks.Types[name].Elems[i].String()})
		}
		out.Types = append(out.Types, t)
	}
	return out
}

func describeTable(t *schema.Table) Table {
	out := Table{Name: t.Name, ID: uuid.UUID(t.ID).String(), Columns: []TableColumn{}, PartitionKey: names(t.PartitionKey), ClusteringKey: names(t.Clustering),
		Comment: t.Options.Comment, DefaultTTL: t.Options.DefaultTTL, GCGraceSeconds: t.Options.GCGraceSeconds, Memory: t.Options.Memory}
	out.FullName = t.FullName()
	out.DeclaredOrder, out.Series = names(t.Declared()), t.Series != nil
	out.CDC, out.Kind, out.Options = t.Log != nil, t.KindName(), t.Options.Chosen()
	for _, c := range t.Columns {
		order := "none"
		switch {
		case c.Kind == schema.Clustering && c.Desc:
			order = "desc"
		case c.Kind == schema.Clustering:
			order = "asc"
		}
		out.Columns = append(out.Columns, TableColumn{
			Name: c.Name, Type: c.Type.String(), Kind: c.Kind.String(), Order: order,
			SQLType: c.SQLType, Default: c.Default, NotNull: c.Kind >= schema.Static && c.NotNull(), Comment: c.Comment,
			DeclaredType: declaredType(t, c),
		})
	}
	return out
}

func declaredType(t *schema.Table, c *schema.Column) string {
	if !dialect.SQLColumnTypes.On(t) {
		return ""
	}
	if e := c.Enum(); e != nil && strings.HasSuffix(c.SQLType, "[]") {
		return e.Name + "[]"
	} else if e != nil {
		return e.Name
	}
	return cmp.Or(strings.TrimPrefix(c.SQLType, types.ExactPrefix), sql.PostgresTypeOf(sql.ColumnType(c)).Long)
}

func names(columns []*schema.Column) []string {
	out := make([]string, len(columns))
	for i, c := range columns {
		out[i] = c.Name
	}
	return out
}
