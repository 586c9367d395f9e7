package admin

import (
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/query/sequence"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// sequencePositions reads the sequences in the databases of some tables.
func (a *API) sequencePositions(ctx context.Context, catalog *schema.Catalog, tables []*schema.Table) []*api.SequencePosition {
	wanted := map[string]bool{}
	for _, t := range tables {
		wanted[catalog.DatabaseOf(t.Keyspace)] = true
	}
	candidates, _ := catalog.Public().TablesNamed(nil) // it fails only for a name
	candidates = slices.DeleteFunc(candidates, func(t *schema.Table) bool { return !wanted[catalog.DatabaseOf(t.Keyspace)] })
	return positionsOf(ctx, a.Executor().Sequences(), candidates)
}

// positionsOf reads the sequences of some tables.
func positionsOf(ctx context.Context, sequences *sequence.Sequences, tables []*schema.Table) (list []*api.SequencePosition) {
	var all errgroup.Group
	all.SetLimit(maxSettling)
	for _, t := range tables {
		for _, c := range sequence.ColumnsOf(t) {
			p := &api.SequencePosition{TableID: t.ID[:], ColumnID: sequence.KeyOf(t, c).Column}
			list = append(list, p)
			all.Go(func() (err error) {
				if p.Next, err = sequences.FirstUnreserved(ctx, t, c); err != nil {
					p.Error = fmt.Sprintf("the position of a sequence of %s cannot be read: %v", t.FullName(), err)
				}
				return nil
			})
		}
	}
	_ = all.Wait() // each sequence has its own error
	return list
}
