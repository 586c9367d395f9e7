package node

import (
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestTableSeriesAreBounded(t *testing.T) {
	var tables schema.TableSet
	for i := range maxMeasuredTables + 7 {
		name := fmt.Sprint("t", i)
		tables = tables.With(&schema.Table{Keyspace: "ks", Name: name})
	}
	catalog := &schema.Catalog{Keyspaces: map[string]*schema.Keyspace{"ks": {Tables: tables}}}
	r := metrics.NewRegistry()
	tableMetrics{
		catalog: func() *schema.Catalog { return catalog },
		size:    func(row.StorageID, vnodes.Range) (uint64, error) { return 1, nil },
	}.register(r)
	shown, _ := r.Value("nodedb_table_size_bytes")
	omitted, _ := r.Value("nodedb_tables_without_metrics")
	if shown != maxMeasuredTables || omitted != 7 {
		t.Errorf("%v tables are shown and %v omitted", shown, omitted)
	}
}
