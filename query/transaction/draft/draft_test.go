package draft

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/guardrails"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// fakeCluster has a catalog and no rows. It begins with the transactional table app.t (k, v).
type fakeCluster struct {
	exec.Cluster
	t       *testing.T
	keeper  *Keeper
	catalog *schema.Catalog
	events  []string // the waits for writers, the locks and the fences
	// meanwhile is another client's change, which is decided just before the next one.
	meanwhile *schema.Change
	refusal   error // of every change
}

var self = vnodes.HostID{1}

func newCluster(t *testing.T) *fakeCluster {
	c := &fakeCluster{t: t, catalog: schema.Empty()}
	c.keeper = NewKeeper(exec.New(c, exec.Options{Guardrails: &guardrails.Settings{}}))
	c.change(c, &schema.Change{
		Op: schema.CreateKeyspace, Keyspace: "app", Class: "SimpleStrategy", Replication: map[string]string{"replication_factor": "1"},
	}, c.createTable("t"), addColumn("v"))
	return c
}

func (c *fakeCluster) Catalog() *schema.Catalog   { return c.catalog }
func (*fakeCluster) ProtocolVersion() byte        { return rpc.Version }
func (*fakeCluster) Timestamp() int64             { return 1 }
func (*fakeCluster) Topology() systables.Topology { return systables.Topology{Self: self} }

func (c *fakeCluster) Fence(context.Context, row.StorageID) error {
	c.events = append(c.events, "fence")
	return nil
}

func (c *fakeCluster) ChangeSchema(_ context.Context, ch *schema.Change) (schema.Target, string, error) {
	if c.refusal != nil {
		return schema.Target{}, "", c.refusal
	}
	if first := c.meanwhile; first != nil {
		c.meanwhile = nil
		c.change(c, first)
	}
	if ch.Op == schema.ChangeDraft && ch.More.Draft.Step == schema.LockTables {
		c.events = append(c.events, "lock")
	}
	next, target, err := c.catalog.Apply(ch, c.catalog.Epoch+1)
	if err == nil {
		c.catalog = next
	}
	return target, "", err
}

// changer is the cluster or a draft.
type changer interface {
	ChangeSchema(context.Context, *schema.Change) (schema.Target, string, error)
}

func (c *fakeCluster) change(in changer, changes ...*schema.Change) {
	c.t.Helper()
	for _, ch := range changes {
		if _, _, err := in.ChangeSchema(c.t.Context(), ch); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *fakeCluster) begin(changes ...*schema.Change) *Draft {
	c.t.Helper()
	d := c.keeper.New(func(context.Context, *schema.Table, Purpose) error {
		c.events = append(c.events, "wait")
		return nil
	})
	c.change(d, changes...)
	return d
}

// commit ends a draft, and returns "ok" or the SQLSTATE.
func (c *fakeCluster) commit(d *Draft) string {
	defer d.Close(false)
	if _, err := d.Commit(c.t.Context()); err != nil {
		return sqlstate.Of(err)
	}
	return "ok"
}

func (c *fakeCluster) createTable(name string) *schema.Change {
	return &schema.Change{
		Op: schema.CreateTable, Keyspace: "app", Name: name, ID: c.keeper.x.NewID(),
		Columns: []schema.ColumnDef{{Name: "k", Type: "int", Kind: schema.PartitionKey}},
		Options: map[string]string{schema.OptionTransactionalMode: schema.ModeMixedReads},
	}
}

func onTable(op schema.Op) *schema.Change { return &schema.Change{Op: op, Keyspace: "app", Name: "t"} }

func addColumn(name string) *schema.Change {
	ch := onTable(schema.AlterTable)
	ch.Columns = []schema.ColumnDef{{Name: name, Type: "int", Kind: schema.Regular, Position: -1}}
	return ch
}

// describe lists the tables of app, and the keyspaces of drafts.
func describe(c *schema.Catalog) string {
	var list []string
	for _, t := range c.Keyspaces["app"].Tables.Sorted() {
		var columns []string
		for _, column := range t.Columns {
			columns = append(columns, column.Name)
		}
		list = append(list, t.Name+"("+strings.Join(columns, " ")+")")
	}
	for name, k := range c.Keyspaces {
		if k.Draft != nil {
			list = append(list, name)
		}
	}
	return strings.Join(list, " ")
}

func expect[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func TestChangesArePrivateUntilCommit(t *testing.T) {
	c := newCluster(t)
	d := c.begin(c.createTable("n"), addColumn("w"))
	expect(t, "the transaction's tables", describe(d.Catalog()), "n(k) t(k v w)")
	expect(t, "the others' tables", describe(c.catalog.Public()), "t(k v)")
	expect(t, "COMMIT", c.commit(d), "ok")
	expect(t, "the stored tables", describe(c.catalog), "n(k) t(k v w)")
}

func TestRollbackAndRestartLeaveNothing(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		c := newCluster(t)
		was, _ := c.catalog.Table("app", "t")
		d := c.begin(c.createTable("n"), addColumn("w"), onTable(schema.TruncateTable), onTable(schema.DropTable))
		if restarts {
			NewKeeper(c.keeper.x).Recover(t.Context(), self)
			expect(t, "a late COMMIT", c.commit(d), "40001")
		}
		d.Close(false)
		expect(t, "the stored tables", describe(c.catalog), "t(k v)")
		expect(t, "the table's storage", c.catalog.Keyspaces["app"].Tables.Get("t").Storage, was.Storage)
		expect(t, "the lock's holder", c.catalog.LockOf(was.Storage), "")
	}
}

func TestRollBackToDiscardsOnlyLaterChanges(t *testing.T) {
	c := newCluster(t)
	d := c.begin(addColumn("w"))
	d.Mark(1)
	c.change(d, addColumn("x"), c.createTable("n"), onTable(schema.DropTable))
	d.RollBackTo(1)
	expect(t, "the transaction's tables", describe(d.Catalog()), "t(k v w)")
	expect(t, "COMMIT", c.commit(d), "ok")
	expect(t, "the stored tables", describe(c.catalog), "t(k v w)")
}

func TestChangesLockTheirTable(t *testing.T) {
	for ch, want := range map[*schema.Change]string{
		addColumn("w"): "wait lock fence", onTable(schema.TruncateTable): "wait lock", onTable(schema.DropTable): "wait lock",
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t)
			tables, d := slices.Collect(c.catalog.Keyspaces["app"].Tables.All()), c.begin(ch)
			expect(t, "the steps", strings.Join(c.events, " "), want)
			expect(t, "locked against others", c.keeper.Locked(nil, tables), true)
			expect(t, "locked against its holder", c.keeper.Locked(d, tables), false)
			_, _, err := c.begin().ChangeSchema(t.Context(), addColumn("x"))
			expect(t, "another draft's change", sqlstate.Of(err), "40001")
		})
	}
}

func TestTakenNameFailsTheWholeDraft(t *testing.T) {
	c := newCluster(t)
	d := c.begin(addColumn("w"), c.createTable("n"))
	c.change(c, c.createTable("n"))
	expect(t, "the next statement", sqlstate.Of(d.Check()), "40001")
	expect(t, "COMMIT", c.commit(d), "40001")
	expect(t, "the stored tables", describe(c.catalog), "n(k) t(k v)")
}

func TestCopyUndoesNoOtherChange(t *testing.T) {
	for _, duringCommit := range []bool{false, true} {
		c, beginCopy := newCluster(t), onTable(schema.AlterTable)
		beginCopy.SQL().ReadOnly = new(true)
		d := c.begin(beginCopy, onTable(schema.DropTable), c.createTable("t"))
		if duringCommit {
			c.meanwhile = addColumn("w")
		} else {
			c.change(c, addColumn("w"))
		}
		expect(t, "COMMIT", c.commit(d), "40001")
		expect(t, "the stored tables", describe(c.catalog), "t(k v w)")
	}
}

func TestACommitThatNeedsAFinishedUpgradeIsNoConflict(t *testing.T) {
	c := newCluster(t)
	d := c.begin(addColumn("w"))
	c.refusal = errors.Join(metalog.ErrOlderMember, &schema.Error{Kind: schema.ErrInvalid, Msg: "the upgrade is held"})
	_, err := d.Commit(t.Context())
	if err == nil || !strings.Contains(err.Error(), "the upgrade is held") || strings.HasPrefix(string(sqlstate.Of(err)), "40") {
		t.Errorf("got %v, with the state %s", err, sqlstate.Of(err))
	}
}
