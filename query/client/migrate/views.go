package migrate

import (
	"bytes"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/vnodes/types"
)

// makeViews makes the materialized views of the tables that are brought. They fill by themselves.
func (m *migration) makeViews(ctx context.Context, k *keyspace) error {
	views, err := m.from.Rows(ctx, "SELECT view_name, base_table_name, where_clause, include_all_columns FROM system_schema.views WHERE keyspace_name = ?", []byte(k.name))
	if err != nil {
		return err
	}
	indexes, err := m.from.Rows(ctx, "SELECT index_name, table_name FROM system_schema.indexes WHERE keyspace_name = ?", []byte(k.name))
	if err != nil {
		return err
	}
	for _, v := range views {
		if !m.o.wants(k.name, string(v[1])) || backsIndex(v, indexes) {
			continue
		}
		columns, err := m.from.Rows(ctx, "SELECT column_name, kind, position, clustering_order FROM system_schema.columns WHERE keyspace_name = ? AND table_name = ?", []byte(k.name), v[0])
		if err != nil {
			return err
		}
		if _, err := m.to.Exec(ctx, createView(types.QuoteName(k.name), v, columns)); err != nil {
			if session.Passing(err) {
				return err
			}
			m.note("%s: the materialized view %s was not created: %v", k.name, v[0], err)
		}
	}
	return nil
}

// backsIndex reports whether a view is how ScyllaDB stores one of the indexes, which makeIndexes has made. ScyllaDB names
// such a view after its index, and restricts at most the indexed column. A user's view restricts each column of its key.
func backsIndex(view [][]byte, indexes [][][]byte) bool {
	name, ok := bytes.CutSuffix(view[0], []byte("_index"))
	isItsIndex := func(index [][]byte) bool { return bytes.Equal(index[0], name) && bytes.Equal(index[1], view[1]) }
	return ok && slices.ContainsFunc(indexes, isItsIndex) && indexViewCondition.Match(view[2])
}

var indexViewCondition = regexp.MustCompile(`(?i)^(?:(?:` + namePattern + `) IS NOT NULL)?$`)

// createView is the statement of a view, by its rows of system_schema as makeViews reads them.
func createView(keyspace string, view [][]byte, columns [][][]byte) string {
	slices.SortStableFunc(columns, func(a, b [][]byte) int { return bytes.Compare(a[2], b[2]) })
	var all, partition, order []string
	clustering := ""
	for _, c := range columns {
		name := types.QuoteName(string(c[0]))
		switch all = append(all, name); string(c[1]) {
		case "partition_key":
			partition = append(partition, name)
		case "clustering":
			clustering, order = clustering+", "+name, append(order, name+" "+string(c[3]))
		}
	}
	if bytes.Equal(view[3], []byte{1}) {
		all = []string{"*"}
	}
	text := fmt.Sprintf("CREATE MATERIALIZED VIEW IF NOT EXISTS %s.%s AS SELECT %s FROM %s.%s WHERE %s PRIMARY KEY ((%s)%s)",
		keyspace, types.QuoteName(string(view[0])), strings.Join(all, ", "), keyspace, types.QuoteName(string(view[1])), view[2], strings.Join(partition, ", "), clustering)
	if order != nil {
		text += " WITH CLUSTERING ORDER BY (" + strings.Join(order, ", ") + ")"
	}
	return text
}
