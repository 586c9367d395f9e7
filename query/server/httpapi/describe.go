package httpapi

import (
	"maps"
	"net/http"
	"slices"

	"github.com/google/uuid"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// Ring is the cluster as one node sees it.
type Ring struct {
	Cluster string     `json:"cluster" doc:"the cluster's name"`
	Epoch   uint64     `json:"epoch" doc:"number of the newest metadata entry that this node has applied"`
	Nodes   []RingNode `json:"nodes" nullable:"false"`

	Self string `json:"self,omitempty" doc:"host id of the node that answers"`

	ClusterVersion int `json:"cluster_version,omitempty" doc:"the protocol version that all members understand; missing while any runs a release before version 10"`

	Losses []LostKeyspace `json:"losses,omitempty" doc:"data lost with the nodes that are being removed or replaced"`
}

// LostKeyspace is what of a keyspace goes with the nodes that are given up.
type LostKeyspace struct {
	Name    string  `json:"name"`
	Gone    float64 `json:"gone" doc:"fraction of the ring that has no replica left, 0 to 1"`
	Reduced float64 `json:"reduced" doc:"fraction that has lost some replicas; writes that only lost nodes acknowledged are lost"`
	Spans   string  `json:"spans,omitempty" doc:"the ordered tables with spans that have no replica left, for people"`
}

// RingNode is one member.
type RingNode struct {
	HostID       string `json:"host_id"`
	Address      string `json:"address"`
	DC           string `json:"dc"`
	Rack         string `json:"rack"`
	State        string `json:"state" enum:"up,down,joining,leaving,removing"`
	Tokens       int    `json:"tokens" doc:"number of tokens"`
	LoadBytes    uint64 `json:"load_bytes" doc:"all disk space of the store: data, commit log, and files that await deletion"`
	PendingHints int64  `json:"pending_hints" doc:"hints for this node that are stored on the nodes that responded"`
	LostHints    int64  `json:"lost_hints" doc:"hints for this node that were dropped since those nodes started; repair delivers that data"`
	OpenBatches  int64  `json:"open_batches" doc:"logged batches in this node's batch log"`
	Ranges       int    `json:"ranges_to_copy" doc:"table ranges to stream to this node for a change of topology or replication"`
	Copied       int    `json:"ranges_copied" doc:"how many of ranges_to_copy have been streamed"`
	Open         bool   `json:"open,omitempty" doc:"the node is reachable from other machines and requires no authentication"`

	DataBytes  uint64 `json:"data_bytes" doc:"live SSTables; the newest writes are only in the commit log"`
	LogBytes   uint64 `json:"commit_log_bytes" doc:"including files kept for reuse; 0 for a node that reports only load_bytes"`
	HasParts   bool   `json:"has_load_parts,omitempty" doc:"the node reports data_bytes and commit_log_bytes apart; an older release does not"`
	Unreported bool   `json:"unreported,omitempty" doc:"the node did not answer: its sizes are unknown, and the sums of hints are partial"`

	PeerAddress string `json:"peer_address,omitempty" doc:"IP:PORT that it advertises to other nodes"`
	CQLAddress  string `json:"cql_address,omitempty" doc:"IP:PORT that it advertises to drivers"`
	HTTPAddress string `json:"http_address,omitempty" doc:"IP:PORT of its HTTP API"`
}

func (s *Server) ring(w http.ResponseWriter, r *http.Request) {
	ring, err := s.opts.Ring(r.Context())
	if err != nil {
		refuse(w, problemOf(err))
		return
	}
	if ring.Nodes == nil {
		ring.Nodes = []RingNode{}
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
	Replication   map[string]string `json:"replication" doc:"class, and replication_factor or a factor for each datacenter"`
	DurableWrites bool              `json:"durable_writes"`
	Tables        []Table           `json:"tables" nullable:"false" doc:"by name"`
	Types         []UserType        `json:"types" nullable:"false" doc:"user types, by name"`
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

	DeclaredOrder []string `json:"declared_order" nullable:"false" doc:"names of the columns in the order of CREATE TABLE, without a hidden key"`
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
	out := Schema{Epoch: c.Epoch, Version: uuid.UUID(c.Version).String(), Keyspaces: []Keyspace{}}
	for _, name := range slices.Sorted(maps.Keys(c.Keyspaces)) {
		out.Keyspaces = append(out.Keyspaces, describeKeyspace(c.Keyspaces[name]))
	}
	return out
}

func describeKeyspace(ks *schema.Keyspace) Keyspace {
	out := Keyspace{Name: ks.Name, Replication: map[string]string{"class": ks.Class}, DurableWrites: ks.DurableWrites, Tables: []Table{}, Types: []UserType{}}
	maps.Copy(out.Replication, ks.Options)
	out.Replication["class"] = ks.Class
	for _, name := range slices.Sorted(maps.Keys(ks.Tables)) {
		out.Tables = append(out.Tables, describeTable(ks.Tables[name]))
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
	out.DeclaredOrder, out.Series = names(t.Declared()), t.Series != nil
	out.CDC = t.Log != nil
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
		})
	}
	return out
}

func names(columns []*schema.Column) []string {
	out := make([]string, len(columns))
	for i, c := range columns {
		out[i] = c.Name
	}
	return out
}
