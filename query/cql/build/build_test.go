package build

import (
	"reflect"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// odd is a name that CQL's text would have to quote.
const odd = `V"; --`

var table = cql.Name{Keyspace: "ks", Name: "t"}

func mustPlan(t *testing.T, st cql.Statement, in *plan.Schema) *plan.Plan {
	t.Helper()
	p, err := Plan(st, in, "")
	if err != nil {
		t.Fatalf("%s: %v", cql.Format(st), err)
	}
	return p
}

func newSchema(t *testing.T) *plan.Schema {
	in := &plan.Schema{Catalog: schema.Empty()}
	integer := func(name string) []cql.ColumnDef { return []cql.ColumnDef{Define(name, types.IntType)} }
	for _, st := range []cql.Statement{
		CreateKeyspace("ks", map[string]int{"dc": 1}),
		CreateTable(table, integer("k"), integer("c"), integer("v"), Option("comment", "it's")),
		AddColumns(table, integer(odd)),
	} {
		change := mustPlan(t, st, in).Body.(*plan.Change).Change
		change.ID[0] = 1
		next, _, err := in.Catalog.Apply(&change, in.Catalog.Epoch+1)
		if err != nil {
			t.Fatal(err)
		}
		in = &plan.Schema{Catalog: next}
	}
	return in
}

// A built statement binds its parameters, and requires permissions, as its text does. Its parts can be shared.
func TestPlanIsThatOfTheText(t *testing.T) {
	in, key := newSchema(t), Equal("k", "c")
	stored, _ := in.Catalog.Table("ks", "t")
	update, remove := Update(table, key, odd, "v"), Delete(table, key, "v")
	update.If, remove.If = append(Equal("v"), Is(odd, Null)), Equal(odd)
	for text, st := range map[string]cql.Statement{
		`SELECT * FROM ks.t WHERE k = ? AND c = ?`:                  Select(table, key),
		`SELECT v FROM ks.t WHERE token(k) > ? AND token(k) <= ?`:   Select(table, TokenRange(stored), "v"),
		`SELECT v FROM ks.t WHERE k IN (?, 1, ?) AND c < ?`:         Select(table, []cql.Relation{In("k", Param, Int(1), Param), Compare("c", cql.Less)}, "v"),
		`INSERT INTO ks.t (c, k, "V""; --") VALUES (?, ?, ?)`:       Insert(table, "c", "k", odd),
		`DELETE v FROM ks.t WHERE k = ? AND c = ? IF "V""; --" = ?`: remove,
		`UPDATE ks.t SET "V""; --" = ?, v = ? WHERE k = ? AND c = ? ` +
			`IF v = ? AND "V""; --" = null`: update,
	} {
		parsed, err := cql.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		want, err := plan.Prepare(parsed, in, "")
		if err != nil {
			t.Fatal(err)
		}
		mustPlan(t, st, in) // must leave the tree as it is
		got := mustPlan(t, st, in)
		if cql.Format(st) != text || !reflect.DeepEqual(
			[]any{got.Markers, got.Columns, got.Needs, got.PartitionKey}, []any{want.Markers, want.Columns, want.Needs, want.PartitionKey}) {
			t.Errorf("%s\nwas built as %s, with the parameters %v", text, cql.Format(st), got.Markers)
		}
	}
}

func TestErrorsHaveNoPosition(t *testing.T) {
	_, err := Plan(Select(table, nil, "w"), newSchema(t), "")
	if err == nil || !strings.HasPrefix(err.Error(), "Undefined column name w") {
		t.Errorf("got %v", err)
	}
}

func TestTypeName(t *testing.T) {
	udt := func(_, name string) (*types.Type, error) {
		return &types.Type{Kind: types.UDT, Keyspace: "ks", Name: name, Fields: []string{"f"}, Elems: []*types.Type{types.IntType}}, nil
	}
	for _, text := range []string{
		"text", "json", "set<int>", "frozen<map<text, frozen<list<uuid>>>>", "frozen<tuple<int, blob>>", "vector<float, 3>",
		"address", `list<frozen<"Address">>`, "'org.example.Type'",
	} {
		typ, err := types.Parse(text, udt)
		if err != nil {
			t.Fatal(err)
		}
		if got := TypeName(typ).String(); got != text {
			t.Errorf("%s became %s", text, got)
		}
	}
}

func TestCreateKeyspaceBoundsTheReplicas(t *testing.T) {
	const want = `CREATE KEYSPACE IF NOT EXISTS ks WITH replication = ` +
		`{'class': 'NetworkTopologyStrategy', 'a''s': '2', 'b': '3'} AND auto_replication = true`
	if got := cql.Format(CreateKeyspace("ks", map[string]int{"b": 9, "a's": 2})); got != want {
		t.Errorf("got %s", got)
	}
}
