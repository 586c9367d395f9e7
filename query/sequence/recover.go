package sequence

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// IsHome reports whether a table has the positions of sequences.
func IsHome(t *schema.Table) bool {
	return t.Options.IsSequence() || t.Name == plan.SequencesTable && HoldsPositions(t)
}

var integerKinds = []types.Kind{types.Tinyint, types.Smallint, types.Int, types.Bigint}

// Revoke makes all nodes give up their blocks of the sequences whose positions are in a table.
func (x *Sequences) Revoke(ctx context.Context, home *schema.Table) error {
	return x.node.revoke(ctx, home)
}

// Recover moves the sequences whose positions are in a table that has lost writes beyond the values of their columns.
// known is false for a sequence that is the default of no integer column, so that no row shows its position.
// REQUIRES: no node has reserved numbers since Revoke.
func (x *Sequences) Recover(ctx context.Context, home *schema.Table) (known bool, _ error) {
	s := x.node
	named := home.Options.IsSequence()
	for _, t := range s.committed().Stored() {
		for _, c := range t.Columns {
			if !drawsFrom(home, t, c) {
				continue
			}
			known = true
			of, column := t, c
			if named {
				of, column = home, nil
			}
			numbers := numbersOf(of, column)
			if numbers.Cycle { // it repeats its numbers anyway
				continue
			}
			first, err := s.beyond(ctx, t, c, numbers)
			if err != nil {
				return false, err
			}
			if _, err := s.raise(ctx, of, column, first); err != nil {
				return false, err
			}
		}
	}
	return known || !named, nil
}

// drawsFrom reports whether a column gets its values from a sequence whose position is in home.
func drawsFrom(home, t *schema.Table, c *schema.Column) bool {
	if c.Default == "" || !slices.Contains(integerKinds, c.Type.Kind) {
		return false
	}
	if !home.Options.IsSequence() {
		return t.Keyspace == home.Keyspace && IsSerial(c)
	}
	keyspace, name := plan.NamedSequenceOf(t, c)
	return keyspace == home.Keyspace && name == home.Name
}
