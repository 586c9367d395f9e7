package constraints

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

const (
	null    = math.MinInt32 // SQL's NULL among the values of a row
	testNow = 1000          // in seconds
)

// testDB is a database in memory for one client. Each table has the integer key k and the integer columns a and b.
// It lacks the methods of its interfaces that the tests don't reach.
type testDB struct {
	Statement
	Cluster
	Transaction

	t       *testing.T
	catalog *schema.Catalog
	node    Node
	stored  []coordinator.Write
	stamp   int64

	inSQL  bool // statements run in a SQL transaction, and not as one round each
	hidden bool // the client may not read the tables
	move   *Move
	owed   []Obligation
}

func (db *testDB) Catalog() *schema.Catalog   { return db.catalog }
func (db *testDB) Move() *Move                { return db.move }
func (db *testDB) MayRead(*schema.Table) bool { return !db.hidden }
func (db *testDB) NewMeter() *budget.Meter    { return budget.NewMeter(context.Background(), nil) }
func (db *testDB) Schema() *plan.Schema {
	return &plan.Schema{Catalog: db.catalog, CompileFormula: compileOperator}
}

func (*testDB) Allow([]plan.Need) error                { return nil }
func (*testDB) ClientError(err error) error            { return err }
func (*testDB) Seconds() int64                         { return testNow }
func (*testDB) Direct() bool                           { return false }
func (*testDB) LocksRows(*schema.Table) bool           { return false }
func (*testDB) LockKeys(*schema.Table, []RowKey) error { return nil }

func (db *testDB) Owe(list []Obligation) error {
	db.owed = append(db.owed, list...)
	return nil
}

func (db *testDB) RunRound(round *txn.Request) error {
	writes, err := round.Evaluate(&txn.Transaction{Stamp: db.stamp, Read: db.read})
	db.stamp += round.Span + 2
	if err == nil {
		db.stored = append(db.stored, writes...)
	}
	return err
}

func (db *testDB) ReadAtQuorum(r txn.Read) ([]byte, error) {
	var parts []*row.Mutation
	unwanted := func(e row.Entry) bool {
		return !slices.ContainsFunc(r.Spec.Slices, func(s storeapi.Slice) bool { return s.Holds(e.Clustering) })
	}
	for _, w := range db.stored {
		if m := w.Mutation; m.Storage == r.Spec.Storage && slices.Equal(m.Key, r.Spec.Key) {
			m.Rows = slices.DeleteFunc(slices.Clone(m.Rows), unwanted)
			parts = append(parts, &m)
		}
	}
	return txn.PageAfter(r.Table, [][]byte{r.Spec.PageOf(nil, nil)}, parts...)
}

func (db *testDB) read(reads ...txn.Read) (pages [][]byte, _ error) {
	for _, r := range reads {
		page, err := db.ReadAtQuorum(r)
		if err != nil {
			return nil, err
		}
		pages = append(pages, page)
	}
	return pages, nil
}

// compileOperator stands in for package sql. It compiles "x", "x < y" and "x + y" over columns.
func compileOperator(_ *plan.Schema, t *schema.Table, text string, _ *schema.Column) (*plan.Formula, error) {
	words := strings.Fields(text)
	left, _ := t.Column(words[0])
	right, _ := t.Column(words[len(words)-1])
	eval := func(r *plan.Row, _ *plan.Sources, _ *budget.Meter) ([]byte, error) {
		switch x, y := r.Value(0, left), r.Value(0, right); {
		case len(words) == 1:
			return x, nil
		case x == nil || y == nil:
			return nil, nil
		case words[1] == "+":
			return types.AppendInt32(nil, types.Int32(x)+types.Int32(y)), nil
		case types.Int32(x) < types.Int32(y):
			return []byte{1}, nil
		}
		return []byte{0}, nil
	}
	return &plan.Formula{Type: left.Type, Eval: eval}, nil
}

// newDB returns a database with the tables parent and t. columns declares a and b of t, in CQL.
func newDB(t *testing.T, columns string) *testDB {
	db := &testDB{t: t, catalog: schema.Empty(), stamp: 1}
	const options = " WITH transactional_mode = 'mixed_reads'"
	for _, text := range []string{
		"CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}" +
			" AND sql_schema = true",
		"CREATE TABLE parent (k int PRIMARY KEY, a int, b int)" + options,
		"CREATE TABLE t (k int PRIMARY KEY, " + cmp.Or(columns, "a int, b int") + ")" + options,
	} {
		parsed, bad := cql.Parse(text)
		if bad != nil {
			t.Fatal(bad)
		}
		p, err := plan.Prepare(parsed, db.Schema(), "app")
		db.check(err)
		change := p.Body.(*plan.Change).Change
		change.ID[0] = byte(db.catalog.Epoch)
		db.apply(change)
	}
	return db
}

func (db *testDB) check(err error) {
	db.t.Helper()
	if err != nil {
		db.t.Fatal(err)
	}
}

func (db *testDB) apply(change schema.Change) {
	db.t.Helper()
	next, _, err := db.catalog.Apply(&change, db.catalog.Epoch+1)
	db.check(err)
	db.catalog = next
}

func (db *testDB) table(name string) *schema.Table {
	return db.catalog.Keyspaces["app"].Tables.Get(name)
}

func (db *testDB) refs(table string, columns ...string) (refs []schema.ColumnRef) {
	for _, name := range columns {
		c, _ := db.table(table).Column(name)
		refs = append(refs, c.Ref())
	}
	return refs
}

// expression returns an operator over two columns of t.
func (db *testDB) expression(left, operator, right string) schema.Expression {
	return schema.Expression{Parts: []string{"", " " + operator + " ", ""}, Columns: db.refs("t", left, right)}
}

// constrain adds a constraint to t.
func (db *testDB) constrain(constraint schema.ConstraintChange) {
	change := schema.Change{Op: schema.AlterTable, Keyspace: "app", Name: "t"}
	change.SQL().Constraint = &constraint
	db.apply(change)
}

// addUnique adds a unique index over some columns. It is named after its table.
func (db *testDB) addUnique(table string, shape schema.Shape, columns ...string) {
	for _, name := range columns {
		c, _ := db.table(table).Column(name)
		shape.Terms = append(shape.Terms, schema.Term{Value: schema.ColumnExpression(c)})
	}
	change := schema.Change{Op: schema.CreateIndex, Keyspace: "app", Name: table}
	change.Index = schema.IndexDef{Name: table + "_key", Column: columns[0]}
	change.More.Txn = &schema.TxnChange{Ready: true, Unique: []schema.UniqueDef{{Name: table + "_key", Columns: columns}}}
	change.SQL().Shape = &shape
	db.apply(change)
}

// addForeignKey makes some columns of t refer to those of a table. Both lists are separated by spaces.
func (db *testDB) addForeignKey(key schema.ForeignKey, from, table, to string) {
	key.Name, key.Parent = "t_fkey", db.table(table).ID
	key.Columns, key.ParentColumns = db.refs("t", strings.Fields(from)...), db.refs(table, strings.Fields(to)...)
	db.constrain(schema.ConstraintChange{ForeignKey: &key})
}

// edit is what a statement does to one row.
type edit struct {
	table  string
	key    int32
	values map[string]int32
	ttl    int32

	inserts, deletes bool
	newKey           *int32
}

func insert(table string, k, a, b int32) edit {
	return edit{table: table, key: k, values: map[string]int32{"a": a, "b": b}, inserts: true}
}

// update sets one column. A new value of k moves the row.
func update(table string, k int32, column string, value int32) edit {
	if column == "k" {
		return edit{table: table, key: k, newKey: &value, inserts: true}
	}
	return edit{table: table, key: k, values: map[string]int32{column: value}}
}

func remove(table string, k int32) edit { return edit{table: table, key: k, deletes: true} }

func (e edit) withTTL(seconds int32) edit {
	e.ttl = seconds
	return e
}

func (db *testDB) rowOf(table string, k int32) rowRef {
	ref, err := rowWithKey(db.table(table), [][]byte{types.AppendInt32(nil, k)})
	db.check(err)
	return ref
}

func (db *testDB) writeOf(e edit) coordinator.Write {
	var b row.Builder
	live := row.Cell{Column: row.Marker, Timestamp: db.stamp, Value: []byte{}}
	if e.ttl > 0 {
		live.TTL, live.Expiry = e.ttl, testNow+int64(e.ttl)
	}
	if e.deletes {
		b.Delete(db.stamp)
	} else if e.inserts {
		b.Add(live)
	}
	for _, c := range db.table(e.table).Regulars {
		if value, written := e.values[c.Name]; value == null {
			b.Add(row.Cell{Column: c.ID, Kind: row.Tombstone, Timestamp: db.stamp})
		} else if written {
			live.Column, live.Value = c.ID, types.AppendInt32(nil, value)
			b.Add(live)
		}
	}
	return db.rowOf(e.table, e.key).write(b.Append(nil))
}

func (db *testDB) checker() Checker {
	c := Checker{Statement: db, Cluster: db, Node: &db.node}
	if db.inSQL {
		c.Transaction = db
	}
	return c
}

// run runs one statement. A statement that fails changes nothing.
func (db *testDB) run(edits ...edit) error {
	before := db.stored
	decide := func([][]byte, int64) (writes []coordinator.Write, _ error) {
		for _, e := range edits {
			writes = append(writes, db.writeOf(e))
			if e.newKey != nil {
				db.move = &Move{from: db.rowOf(e.table, e.key), to: db.rowOf(e.table, *e.newKey)}
			}
		}
		return writes, nil
	}
	err := db.checker().Transact(&txn.Request{}, &Work{}, decide)
	db.move = nil
	if err == nil {
		err = db.settle(func(o *Obligation) bool {
			_, initiallyDeferred := o.Deferrable(db.catalog)
			return initiallyDeferred
		})
	}
	if err != nil {
		db.stored = before
	}
	return err
}

// must runs each edit as a statement of its own.
func (db *testDB) must(edits ...edit) {
	db.t.Helper()
	for _, e := range edits {
		db.check(db.run(e))
	}
}

func (db *testDB) settle(defers func(*Obligation) bool) (err error) {
	db.owed, err = db.checker().Settle(db.t.Context(), db.owed, defers)
	return err
}

func (db *testDB) commit() error { return db.settle(func(*Obligation) bool { return false }) }

// rows returns the rows of t as "(k,a,b) (k,a,b)", ordered by key.
func (db *testDB) rows() string {
	t, keys := db.table("t"), map[int32]bool{}
	for _, w := range db.stored {
		if w.Mutation.Storage == t.Storage {
			keys[types.Int32(w.Mutation.Key)] = true
		}
	}
	var rows []string
	for _, k := range slices.Sorted(maps.Keys(keys)) {
		ref := db.rowOf("t", k)
		contents, err := txn.ContentsOf(t, [][]byte{db.page(ref)})
		db.check(err)
		r, err := ref.decode(contents.Rows[""], testNow)
		if db.check(err); r == nil {
			continue
		}
		values := []string{"null", "null", "null"}
		for i, c := range t.Columns {
			if value := r.Value(0, c); value != nil {
				values[i] = fmt.Sprint(types.Int32(value))
			}
		}
		rows = append(rows, "("+strings.Join(values, ",")+")")
	}
	return strings.Join(rows, " ")
}

func (db *testDB) page(ref rowRef) []byte {
	page, err := db.ReadAtQuorum(ref.read(testNow, txn.ForWrite))
	db.check(err)
	return page
}
