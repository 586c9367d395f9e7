package exec

import (
	"context"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/sequence"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Draft is the schema changes of a SQL transaction, which others see only after its COMMIT.
type Draft interface {
	sequence.Draft
	// ChangeSchema is like Cluster.ChangeSchema.
	ChangeSchema(ctx context.Context, ch *schema.Change) (target schema.Target, warning string, err error)
	// LockFor takes the locks that ChangeSchema would take.
	LockFor(ctx context.Context, ch *schema.Change) error
	// Holding returns a version of a table with which writes pass the draft's lock.
	Holding(t *schema.Table) *schema.Table
}

// Drafting returns an executor like x that reads and changes the schema of a draft, or x itself for nil.
func (x *Executor) Drafting(d Draft) *Executor {
	if d == nil {
		return x
	}
	other := x.With(x.cluster, x.Guardrails())
	other.draft, other.rooms, other.now = d, x.rooms, x.now
	other.passwords, other.readCDC = x.passwords, x.readCDC
	other.sequences = x.sequences.In(d)
	other.sources.Next = other.sequences.NextValue
	return other
}

func (x *Executor) changeSchema(ctx context.Context, ch *schema.Change) (schema.Target, string, error) {
	if x.draft != nil {
		return x.draft.ChangeSchema(ctx, ch)
	}
	return x.cluster.ChangeSchema(ctx, ch)
}

// NewID returns a random UUID.
func (x *Executor) NewID() [16]byte { return x.sources.UUID() }

// PlanStored plans a statement of the node's own. It names tables as they are stored, also those that a draft stages.
func (x *Executor) PlanStored(keyspace string, st cql.Statement) (*plan.Plan, error) {
	return build.Plan(st, x.SchemaOf(x.cluster.Catalog()), keyspace)
}
