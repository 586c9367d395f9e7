package storage

import (
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
)

// ApplySeries is Apply of sound batches of points (series.Batch.Check).
func (e *Engine) ApplySeries(batches []series.Batch, done func(error)) {
	var ms []row.Mutation
	for i := range batches {
		ms = batches[i].Mutations(ms)
	}
	e.Apply(ms, done)
}
