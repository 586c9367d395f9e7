// Package systables computes the system tables when they are read: system.*, system_schema.*, system_virtual_schema.*
// and the others that drivers and operators query. It may import coordinator/trace, vnodes and its packages. Start
// reading at Rows, then tables.go.
package systables

import (
	"cmp"
	"fmt"
	"net/netip"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Source is what the tables show. One that is an Estimator too fills system.size_estimates and table_estimates, a
// Tracer fills system_traces, a Repairer system_views.anti_entropy, and a Hoster system_views.clients and settings.
type Source interface {
	Catalog() *schema.Catalog
	Topology() Topology
}

// Estimator tells how much lies in a token range of a table on this node.
type Estimator interface {
	Estimate(table row.StorageID, r vnodes.Range) (partitions, meanPartitionBytes int64, err error)
}

// Topology is the cluster as the system tables show it.
type Topology struct {
	ClusterName    string
	ReleaseVersion string
	Self           vnodes.HostID
	Nodes          []NodeInfo // all members, oneself included
	Ring           *vnodes.Ring
	NativePort     int // of nodes without NodeInfo.Client
	StoragePort    int // of nodes without NodeInfo.Peer
}

// NodeInfo is one member and what is known of it.
type NodeInfo struct {
	*vnodes.Node
	Up bool
	// Peer and Client are what the node advertises to other nodes and to drivers. Zero: its Address.
	Peer, Client netip.AddrPort
}

// CQLVersion is the version of the language that system.local and SUPPORTED name: Cassandra 5's.
const CQLVersion = "3.4.7"

// Partitioner is the class that drivers look for before they compute tokens.
const Partitioner = "org.apache.cassandra.dht.Murmur3Partitioner"

// Keyspaces gives the system keyspaces with their (Virtual) tables. They take part in name lookup beside the catalog's and are read-only. The
// result is shared: callers must not change it.
func Keyspaces() map[string]*schema.Keyspace { return keyspaces() }

// rowsFunc emits a table's rows.
type rowsFunc func(e *emitter) error

// contents maps keyspace.table to its rows; tables that are not in it are empty.
var contents map[string]rowsFunc

func init() { // not in the declaration: the rows of system_schema go through keyspaces, which go through this map's keys
	contents = map[string]rowsFunc{
		"system.local":                      localRows,
		"system.peers":                      peerRows,
		"system.peers_v2":                   peerV2Rows,
		"system.size_estimates":             sizeEstimateRows,
		"system.table_estimates":            tableEstimateRows,
		"system_auth.roles":                 roleRows,
		"system_auth.role_members":          memberRows,
		"system_auth.role_permissions":      permissionRows,
		"system_schema.keyspaces":           keyspaceRows,
		"system_schema.tables":              tableRows,
		"system_schema.columns":             columnRows,
		"system_schema.types":               typeRows,
		"system_schema.indexes":             indexRows,
		"system_schema.views":               viewRows,
		"system.built_views":                builtViewRows,
		"system_schema.column_masks":        maskRows,
		"system_schema.functions":           functionRows,
		"system_schema.aggregates":          functionRows,
		"system.IndexInfo":                  builtIndexRows,
		"system_traces.events":              eventRows,
		"system_traces.sessions":            sessionRows,
		"system_views.anti_entropy":         antiEntropyRows,
		"system_views.clients":              clientRows,
		"system_views.index_builds":         indexBuildRows,
		"system_views.jobs":                 jobRows,
		"system_views.table_kinds":          kindRows,
		"system_views.transactional_tables": transactionalRows,
		"system_views.settings":             settingRows,
		"system_views.lock_waits":           lockWaitRows,
		"system_views.statements":           statementRows,
		"system_views.sql_queries":          queryRows,
		"system_virtual_schema.columns":     virtualColumnRows,

		"system.top_partitions":            topPartitionRows,
		"system_views.disk_usage":          diskUsageRows,
		"system_views.max_partition_size":  maxPartitionRows,
		"system_views.tombstones_per_read": tombstoneRows,

		"system_distributed.cdc_generation_timestamps":   cdcGenerationRows,
		"system_distributed.cdc_streams_descriptions_v2": cdcStreamRows,

		"system_distributed.view_build_status": viewBuildStatusRows,
		"system_views.declared_columns":        declaredColumnRows,
		"system_schema.dropped_columns":        droppedColumnRows,
		"system_virtual_schema.keyspaces":      virtualKeyspaceRows,
		"system_virtual_schema.tables":         virtualTableRows,
	}
}

// Rows calls emit for every row of a system table: values in the order of t.Columns, nil is null. Rows come in no promised order. An error of
// emit ends it and is given back; another one is a mistake in this package, or of an Estimator.
//
// Rows that are dear to compute are left out where the filter, if it isn't nil, rules them out.
func Rows(t *schema.Table, src Source, filter *Filter, emit func(values [][]byte) error) error {
	f, ok := contents[t.Keyspace+"."+t.Name]
	if !ok {
		return nil
	}
	e := &emitter{table: t, src: src, catalog: src.Catalog().Public(), emit: emit}
	if filter != nil {
		e.wanted, e.second, e.catalog = filter.Wanted, filter.Second, cmp.Or(filter.Catalog, e.catalog)
		e.postpone = filter.Postpone
	}
	return f(e)
}

// Filter is what a query requires of the first columns of its rows.
type Filter struct {
	// Catalog is the schema as the query's transaction has it; nil: the cluster's.
	Catalog *schema.Catalog
	// Wanted reports whether a row that begins with some values may match.
	Wanted func(first [][]byte) (bool, error)
	// Second is the only value of the second column that matches; nil: there is no such value.
	Second []byte
	// Postpone, if it is not nil, may be given a table in place of the rows that describe it. Their primary keys begin
	// with its keyspace and its name. They are emitted only if the caller calls emit, which it may after Rows returns.
	Postpone func(of *schema.Table, emit func(*schema.Table) error) error
}

// emitter puts named values into the order of a table's columns.
type emitter struct {
	table   *schema.Table
	src     Source
	catalog *schema.Catalog
	wanted  func(first [][]byte) (bool, error)
	emit    func(values [][]byte) error
	second  []byte

	postpone func(of *schema.Table, emit func(*schema.Table) error) error
}

// fields is a row by column name; what is missing is null.
type fields map[string][]byte

// row emits one row. A field that the table lacks is an error, so that a test of every table finds a misspelt one.
func (e *emitter) row(f fields) error {
	values := make([][]byte, len(e.table.Columns))
	found := 0
	for i, c := range e.table.Columns {
		value, ok := f[c.Name]
		if ok {
			found++
		}
		values[i] = value
	}
	if found != len(f) {
		return fmt.Errorf("%s.%s: a row has a field that is not a column: %v", e.table.Keyspace, e.table.Name, f)
	}
	return e.emit(values)
}
