package draft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/exec"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// outcomeTable is in the first keyspace of a prepared draft. Its one row says whether the transaction has committed.
const outcomeTable = "outcome"

// closeTimeout bounds how long a client waits for the removal of its draft. The Keeper goes on from there.
const closeTimeout = 10 * time.Second

func (d *Draft) step(step schema.DraftStep, keyspace, name string) *schema.Change {
	return stepOf(d.id, step, keyspace, name)
}

func stepOf(id string, step schema.DraftStep, keyspace, name string) *schema.Change {
	more := schema.More{Draft: &schema.DraftChange{Step: step, ID: id}}
	return &schema.Change{Op: schema.ChangeDraft, Keyspace: keyspace, Name: name, More: more}
}

func encode(changes []*schema.Change) (list []schema.EncodedChange) {
	for _, ch := range changes {
		list = append(list, ch.Append(nil))
	}
	return list
}

func (d *Draft) keyspaceLike(k *schema.Keyspace, name string) *schema.Change {
	ch := d.step(schema.BeginDraft, name, "")
	ch.Class, ch.Replication, ch.Durable, ch.More.Factors = k.Class, k.Options, &k.DurableWrites, k.Factors
	ch.SQL().Schema, ch.More.Draft.Like, ch.More.Draft.Owner = k.SQL, k.Name, d.keeper.cluster.Topology().Self
	return ch
}

// begin makes the draft known to the cluster, unless it is. Its first keyspace is replicated like k.
func (d *Draft) begin(ctx context.Context, k *schema.Keyspace) error {
	if d.begun {
		return nil
	}
	d.begun = true
	_, _, err := d.keeper.cluster.ChangeSchema(ctx, d.keyspaceLike(k, d.id))
	return err
}

// decided returns a step that carries the pending changes.
func (d *Draft) decided(step schema.DraftStep) (*schema.Change, error) {
	ch, changes := d.step(step, d.id, ""), d.pending.all()
	for _, was := range d.pending.validated { // its name must not have passed to a constraint that nobody has checked
		now := d.stored(was.table)
		if now == nil || !was.holdsFor(now) {
			return nil, conflict(fmt.Errorf("constraint %s was dropped or renamed", was.name))
		}
		expect := d.step(schema.ExpectTable, now.Keyspace, now.Name)
		expect.More.Draft.Epoch = now.Epoch
		changes = slices.Insert(changes, 0, expect)
	}
	for _, was := range d.pending.copied { // the catalog's lock does not keep out an ALTER TABLE, which the copy would undo
		now := d.stored(was)
		if now == nil || definition(now) != definition(was) {
			return nil, conflict(fmt.Errorf("table %s was altered", was.Name))
		}
		expect := d.step(schema.ExpectTable, now.Keyspace, now.Name)
		expect.More.Draft.Epoch = now.Epoch
		changes = slices.Insert(changes, 0, expect)
	}
	for i, pending := range changes {
		if pending.More.Log != nil || pending.Op == schema.ChangeDraft { // a change log gets the time of COMMIT
			timed := *pending
			timed.More.Log, changes[i] = &schema.LogChange{Time: d.keeper.cluster.Timestamp()}, &timed
			timed.More.Log.Shows = pending.More.Log != nil && pending.More.Log.Shows
		}
	}
	ch.More.Draft.Changes = encode(changes)
	return ch, nil
}

// Commit applies the pending changes, in a transaction whose rows are all in staged tables or in layers. It returns a
// warning for the client, or "". Errors are *wire.Error.
func (d *Draft) Commit(ctx context.Context) (warning string, err error) {
	if !d.Pending() && d.layers == nil {
		return "", nil
	}
	ctx = context.WithoutCancel(ctx)
	commit, err := d.decided(schema.CommitDraft)
	if err != nil {
		return "", err
	}
	commit.More.Draft.Layers = d.stampLayers()
	if d.begun {
		commit.More.Draft.Owner = d.keeper.cluster.Topology().Self
	}
	_, warning, err = d.keeper.cluster.ChangeSchema(ctx, commit)
	switch {
	case err == nil && d.layers != nil:
		d.layers = nil
		_ = rowsCommitted.Hit() // a test can only delay the commit
		if err := d.keeper.finish(ctx, d.id, true, false, d.endFiles(true)); err != nil {
			return "the transaction has committed, but its rows are not all in their tables yet (" + exec.WireError(err).Message +
				"). The node keeps trying, and statements on those tables wait until then", nil
		}
		return warning, nil
	case err == nil:
		return warning, nil
	case isRefusal(err):
		return "", conflict(err)
	}
	return "", unknownOutcome(err, "The transaction may or may not have committed: look at its tables to find out")
}

func isRefusal(err error) bool { return errors.As(err, new(*schema.Error)) }

func unknownOutcome(err error, advice string) error {
	e := *exec.WireError(err)
	e.Message += ". " + advice
	return e.WithState("40003")
}

// Prepare begins the commit of a transaction that has written a table which others see, such as written. It returns
// the table for WriteOutcome. From now on, the draft commits if and only if the rows do. Errors are *wire.Error.
func (d *Draft) Prepare(ctx context.Context, written *schema.Table) (outcome *schema.Table, err error) {
	cluster, stored := d.keeper.cluster, d.stored(written)
	if stored == nil {
		return nil, errChanged
	}
	create := &schema.Change{Op: schema.CreateTable, Keyspace: d.id, Name: outcomeTable, ID: d.keeper.x.NewID(), Columns: []schema.ColumnDef{
		{Name: "k", Type: "int", Kind: schema.PartitionKey}, {Name: "committed", Type: "boolean", Kind: schema.Regular, Position: -1},
	}}
	if written.Transactional() {
		create.Options = map[string]string{schema.OptionTransactionalMode: schema.ModeMixedReads}
	}
	if err = d.begin(ctx, cluster.Catalog().Keyspaces[stored.Keyspace]); err == nil {
		_, _, err = cluster.ChangeSchema(ctx, create)
	}
	prepare, overtaken := d.decided(schema.PrepareDraft)
	if err = cmp.Or(err, overtaken); err == nil {
		_, _, err = cluster.ChangeSchema(ctx, prepare)
	}
	outcome, exists := cluster.Catalog().Table(d.id, outcomeTable)
	switch {
	case isRefusal(err):
		return nil, conflict(err)
	case err != nil:
		return nil, exec.WireError(err)
	case !exists:
		return nil, errRolledBack
	}
	return outcome, nil
}

var errRolledBack = conflict(errors.New("another node has rolled the transaction back, because this one seemed to be down"))

// WriteOutcome adds the row that commits a prepared draft to the transaction's writes.
func (d *Draft) WriteOutcome(ctx context.Context, outcome *schema.Table, b exec.Buffered) error {
	committed, err := decide(ctx, d.keeper.x.Within(b), outcome, true)
	if err == nil && !committed {
		return errRolledBack
	}
	return err
}

// decide proposes an outcome, and returns the one that holds. Beside tables that are not transactional the outcome is
// part of a logged batch, which nothing can keep from being applied.
func decide(ctx context.Context, x *exec.Executor, outcome *schema.Table, commit bool) (committed bool, err error) {
	table := cql.Name{Name: outcomeTable}
	insert := build.Insert(table, "k", "committed")
	insert.IfNotExists = outcome.Transactional()
	st, values := cql.Statement(insert), [][]byte{types.AppendInt32(nil, 0), types.AppendBool(nil, commit)}
	if !commit && !outcome.Transactional() {
		st, values = build.Select(table, build.Equal("k"), "committed"), values[:1]
	}
	p, err := x.PlanStored(outcome.Keyspace, st)
	if err != nil {
		return false, err
	}
	res, err := x.Run(ctx, p, &exec.Params{Values: values, Level: consistency.Quorum, Timestamp: exec.NoTimestamp})
	switch {
	case err != nil:
		return false, err
	case res.RowCount == 0, outcome.Transactional() && res.Rows[4] == 1: // behind the length of [applied]
		return commit, nil
	}
	return res.Rows[len(res.Rows)-1] == 1, nil // the last column is committed
}

var rowsCommitted = fault.New("draft/rows-committed")

// CommitPrepared applies the changes of a prepared draft whose rows are committed. It returns a warning for the client,
// or "". Errors are *wire.Error.
func (d *Draft) CommitPrepared(ctx context.Context) (warning string, err error) {
	if err := d.CheckNoLayersLeft(); err != nil {
		return "", err
	}
	_ = rowsCommitted.Hit() // a test can only delay the commit
	_, warning, err = d.keeper.cluster.ChangeSchema(context.WithoutCancel(ctx), d.step(schema.CommitDraft, d.id, ""))
	if err != nil {
		return "", unknownOutcome(err, "The transaction has committed, and its schema changes take effect once the metadata voters answer")
	}
	return warning, nil
}

// Close ends the draft, and removes what it has staged unless that is committed. rowsUnknown says that the commit of
// the transaction's rows has an unknown outcome.
func (d *Draft) Close(rowsUnknown bool) {
	d.mu.Lock()
	d.closed = true
	d.mu.Unlock()
	defer d.keeper.release(d.id)
	d.endFiles(false)
	if !d.begun {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_ = d.keeper.finish(ctx, d.id, !rowsUnknown, false, nil) // Keeper.Run tries again, and logs what fails
}
