package node

import (
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/types"
)

// seriesOf returns what the store has to know of a series table.
func seriesOf(t *schema.Table) series.Definition {
	s := t.Series
	layout := series.Layout{
		Time: t.Clustering[0].Type.Kind, Desc: t.Clustering[0].Desc,
		Columns: map[row.ColumnID]types.Kind{}, Step: s.Ticks(s.Rollup),
	}
	for _, column := range t.Columns {
		layout.Columns[column.ID] = column.Type.Kind
	}
	return series.Definition{Layout: layout, Window: s.Ticks(s.Window), Cutoff: s.Cutoff()}
}
