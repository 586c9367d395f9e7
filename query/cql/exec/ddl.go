package exec

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/query/cql/udf"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// change has a change of the schema decided.
func (r *request) change(c *plan.Change) (*Result, error) {
	ch := c.Change // plans are shared: this run's own copy
	r.x.recordCreator(&ch, r.params.Identity)
	if f := &ch.More.Function; f.Language != "" && len(f.Body) <= schema.MaxBody {
		if err := (&udf.Function{Args: f.ArgNames, Body: f.Body}).Check(r.ctx.Done()); err != nil {
			return nil, invalid("%s", c.At("BODY", "The body does not compile: "+err.Error()))
		}
	}
	if ch.Op == schema.CreateTable {
		ch.SQL() // so that the table records the order of its columns
	}
	r.askForSorted(&ch)
	if c.AssignID {
		ch.ID = r.x.sources.Timeuuid()
	}
	if err := resolveDatacenters(c, &ch, r.x.cluster.Topology()); err != nil {
		return nil, err
	}
	if c.Ignored {
		return ignoredChange(c, ch)
	}
	if len(ch.Dropped) > 0 && ch.More.Drop == nil {
		ch.More.Drop = &schema.Drop{Timestamp: r.x.cluster.Timestamp()}
	}
	fixed := r.x.markFactors(&ch)
	if err := r.x.Catalog().CheckExpansion(&ch); err != nil {
		return nil, placed(c, err)
	}
	if err := r.x.Catalog().CheckProtection(&ch); err != nil {
		return nil, placed(c, err)
	}
	if err := r.guardChange(&ch); err != nil {
		return nil, err
	}
	if role := r.params.Identity; r.x.authorizes && role != "" {
		if err := r.x.Catalog().CheckCompanionAccess(&ch, role); err != nil {
			return nil, wire.Errorf(wire.CodeUnauthorized, "%v", err)
		}
	}
	// Not checked against the catalog here: it may be behind, and the metadata log judges on the newest.
	before := r.x.Catalog()
	if err := checkSequenceOption(before, &ch); err != nil {
		return nil, err
	}
	unchecked, err := r.checkRowsForView(&ch)
	if err != nil {
		return nil, err
	}
	target, warning, err := r.storeAndChange(&ch)
	if duplicate, ok := errors.AsType[*constraints.DuplicateError](err); ok {
		return nil, r.constraints().BuildFailed(duplicate)
	}
	if err != nil {
		return nil, placed(c, err)
	}
	r.awaitSorted(before, &ch)
	res := &Result{Kind: ResultVoid}
	if target != (schema.Target{}) && !c.Truncate {
		res.Kind, res.Change = ResultSchemaChange, Change(target)
		warning = strings.TrimSpace(warning + " " + fixed)
	}
	res.Warnings = nonEmpty(warning, unchecked, before.CompanionWarning(&ch, r.x.Catalog()),
		before.ConsumerWarning(&ch, r.x.Catalog()),
		exactMatchWarning(r.x.Catalog(), &ch))
	return res, nil
}

// resolveDatacenters completes the replication of ch, a run's copy of c, and refuses unknown datacenters.
func resolveDatacenters(c *plan.Change, ch *schema.Change, topology systables.Topology) error {
	known := map[string]bool{}
	for _, n := range topology.Nodes {
		known[n.DC] = true
	}
	if c.Expand {
		ch.Replication = expand(ch.Replication, topology.Nodes)
	}
	if strings.HasSuffix(ch.Class, "NetworkTopologyStrategy") {
		for dc := range ch.Replication {
			if !known[dc] {
				text := fmt.Sprintf("Unrecognized strategy option {%s} passed to NetworkTopologyStrategy for keyspace %s; the datacenters are %s", dc, ch.Keyspace,
					strings.Join(slices.Sorted(maps.Keys(known)), ", "))
				return wire.Errorf(wire.CodeConfig, "%s", c.At("WITH replication", text))
			}
		}
	}
	return nil
}

func nonEmpty(texts ...string) (list []string) {
	for _, text := range texts {
		if text != "" {
			list = append(list, text)
		}
	}
	return list
}

// ignoredChange answers ALTER KEYSPACE of a system keyspace. Its options are checked as those of a new keyspace.
func ignoredChange(c *plan.Change, ch schema.Change) (*Result, error) {
	name := ch.Keyspace
	if ch.Class != "" {
		ch.Op, ch.Keyspace = schema.CreateKeyspace, "altered_"+name
		if len(ch.Replication) == 0 {
			ch.Replication = map[string]string{"replication_factor": "1"}
			ch.Class = strings.Replace(ch.Class, "NetworkTopologyStrategy", "SimpleStrategy", 1)
		}
		if _, _, err := schema.Empty().Apply(&ch, 1); err != nil {
			return nil, placed(c, err)
		}
	}
	warning := fmt.Sprintf("Keyspace %s was not changed: its tables are virtual and have no replication factor. "+
		"Every node stores all roles and permissions.", name)
	target := schema.Target{Kind: "UPDATED", Object: "KEYSPACE", Keyspace: name}
	return &Result{Kind: ResultSchemaChange, Change: Change(target), Warnings: []string{warning}}, nil
}

// placed points a judgement on a change at what it is about in the text.
func placed(c *plan.Change, err error) error {
	se := (*schema.Error)(nil)
	if errors.As(err, &se) {
		e := *se
		e.Msg = c.At(se.About, se.Msg+unknownTypeHint(se))
		return &e
	}
	if errors.Is(err, schema.ErrInvalid) || errors.Is(err, schema.ErrConfig) || errors.Is(err, schema.ErrNotFound) {
		e := schemaError(err).(*wire.Error)
		e.Message = c.At("", e.Message)
		return e
	}
	return err
}

// expand gives every datacenter that isn't named the replication_factor. It leaves out one whose nodes all have weight
// 0, such as a tie-breaker: its replicas would count for every quorum, and never exist.
func expand(given map[string]string, nodes []systables.NodeInfo) map[string]string {
	out := maps.Clone(given)
	factor := out["replication_factor"]
	delete(out, "replication_factor")
	stores := func(n systables.NodeInfo) bool { return n.Then().Weight > 0 || len(n.Tokens) > 0 }
	someStore := slices.ContainsFunc(nodes, stores)
	for _, n := range nodes {
		if _, ok := out[n.DC]; !ok && (stores(n) || !someStore) {
			out[n.DC] = factor
		}
	}
	return out
}

// askForSorted has a change make its indexes sorted where they can be.
func (r *request) askForSorted(ch *schema.Change) {
	k, ok := r.x.Catalog().Keyspace(ch.Keyspace)
	if !ok || !dialect.SortedIndexes.In(k) {
		return
	}
	switch t := k.Tables.Get(ch.Name); {
	case ch.Op == schema.CreateTable:
		ch.More.Sorted, ch.More.KeyOrder = true, dialect.KeyOrder.In(k)
	case ch.Op == schema.CreateIndex && t != nil:
		ch.More.Sorted = ch.More.SQL == nil || ch.More.SQL.Shape == nil || plan.CanSort(t, ch.More.SQL.Shape, r.x.compileFormula)
	}
}

// CREATE INDEX waits for this node's entries of a sorted index, so that the next query can use them. Until then queries
// scan, so it gives up after buildPatience, before a driver would, or after lockedPatience if writers are waiting. A SQL
// session's statement outside a transaction waits to the end.
const buildPatience, lockedPatience, buildPoll = 8 * time.Second, 500 * time.Millisecond, time.Millisecond

func (r *request) awaitSorted(before *schema.Catalog, ch *schema.Change) {
	if ch.Op != schema.CreateIndex {
		return
	}
	progress, patient := activity.ProgressOf(r.ctx), constraints.BeforeBuildOf(r.ctx) != nil
	progress.Phase("building index", 0)
	for begun := time.Now(); ; {
		t, exists := r.x.Catalog().Table(ch.Keyspace, ch.Name)
		waited := time.Since(begun)
		if !exists || t.Holder != "" && waited >= lockedPatience || !patient && waited >= buildPatience {
			return
		}
		building := slices.IndexFunc(t.Indexes, func(x *schema.Index) bool {
			return x.Sorted && x.Storage > before.Highest && !r.x.cluster.Built(x.Storage) && !r.x.builtAfterCommit(t, x)
		})
		if building < 0 || clock.Sleep(r.ctx, buildPoll+min(waited, buildPatience)/16) != nil {
			return
		}
		if node, ok := r.x.node.(interface{ BuiltShare(row.StorageID) float64 }); ok {
			progress.Reached(node.BuiltShare(t.Indexes[building].Storage))
		}
	}
}

// builtAfterCommit reports whether replicas cannot compile an index yet, as when it names a label that only the
// transaction knows.
func (x *Executor) builtAfterCommit(t *schema.Table, index *schema.Index) bool {
	stored, exists := x.cluster.Catalog().TableByStorage(t.Storage)
	return exists && slices.ContainsFunc(stored.Indexes, func(staged *schema.Index) bool {
		return staged.Storage == index.Storage && plan.NewSorted(stored, staged, x.compileFormula) == nil
	})
}

// Fence returns once every write to a table has either ended, or will be checked under the table's present schema. A
// statement calls it between a schema change and its scan of the rows. Errors are *wire.Error.
func (x *Executor) Fence(ctx context.Context, t *schema.Table) error {
	return ClientError(x.cluster.Fence(ctx, t.Storage))
}

// RequireAwaited returns a *vnodes.StandbyError if a datacenter on standby has replicas of a table.
func (x *Executor) RequireAwaited(t *schema.Table) error {
	ring := x.cluster.Topology().Ring
	catalog := x.Catalog()
	if _, ok := catalog.Keyspace(t.Keyspace); !ok || ring == nil {
		return nil
	}
	return ring.RequireAwaited(catalog.ReplicationOf(t, ring))
}
