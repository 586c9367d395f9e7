package ddl

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// testEngine runs scripts on empty tables, and records their locks.
type testEngine struct {
	dryEngine
	t          *testing.T
	lacksDraft bool
	locked     map[string]bool
	expected   []*schema.Change
	waiting    func() error // is called once, while a statement waits for its locks
}

func newEngine(t *testing.T) *testEngine {
	e := &testEngine{t: t}
	e.schema = plan.Schema{Catalog: schema.Empty(), Memory: budget.NewMeter(t.Context(), nil)}
	e.must("CREATE SCHEMA app", "CREATE TYPE e AS ENUM ('a')", "CREATE SEQUENCE q", "CREATE TABLE t (k int PRIMARY KEY, v int)")
	return e
}

func (*testEngine) NodesByDatacenter() map[string]int { return map[string]int{"dc": 1} }
func (*testEngine) Timestamp() int64                  { return 1 }
func (e *testEngine) LocksTaken() int64               { return int64(len(e.locked)) }

func (*testEngine) Fence(context.Context, *schema.Table) error { return nil }

func (e *testEngine) Draft() Draft {
	if e.lacksDraft {
		return nil
	}
	return e
}

func (e *testEngine) Expect(step, _ *schema.Change) error {
	e.expected = append(e.expected, step)
	return nil
}

func (e *testEngine) TakeLocks(_ context.Context, l Locks) error {
	for _, o := range l.Changed {
		e.locked["changes "+o.Name] = true
	}
	for _, o := range l.Used {
		e.locked["uses "+o.Name] = true
	}
	if waiting := e.waiting; waiting != nil {
		e.waiting = nil
		return waiting()
	}
	return nil
}

// run runs a statement as a transaction of its own.
func (e *testEngine) run(text string) error {
	e.locked, e.expected = map[string]bool{}, nil
	parsed, bad := syntax.ParseDDL(text)
	if bad != nil {
		return bad
	}
	p, err := Prepare(text, parsed, e.Schema(), "app")
	if err == nil {
		_, err = p.Body.(*Statement).Run(e.t.Context(), e, &exec.Params{})
	}
	return err
}

func (e *testEngine) must(statements ...string) {
	e.t.Helper()
	for _, text := range statements {
		if err := e.run(text); err != nil {
			e.t.Fatalf("%s: %v", text, err)
		}
	}
}

// after returns the catalog that another client's statement leads to.
func (e *testEngine) after(text string) *schema.Catalog {
	other := &testEngine{t: e.t, dryEngine: e.dryEngine}
	other.must(text)
	return other.schema.Catalog
}

func TestScriptsLockEnumsAndSequences(t *testing.T) {
	for text, want := range map[string]string{
		"ALTER TYPE e ADD VALUE 'b'":                       "changes e",
		"DROP TYPE e":                                      "changes e",
		"DROP SEQUENCE q":                                  "changes q",
		"ALTER TABLE t ADD c e":                            "uses e",
		"ALTER TABLE t ADD c int":                          "",
		"CREATE TABLE n (c e, d int DEFAULT nextval('q'))": "uses e, uses q",
	} {
		e := newEngine(t)
		e.must(text)
		if got := strings.Join(slices.Sorted(maps.Keys(e.locked)), ", "); got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestScriptIsBuiltUnderItsLocks(t *testing.T) {
	e := newEngine(t)
	e.waiting = func() error {
		e.schema.Catalog = e.after("ALTER TYPE e ADD VALUE 'b'")
		return nil
	}
	e.must("ALTER TYPE e ADD VALUE 'c'")
	if got := e.schema.Catalog.Keyspaces["app"].Enums["e"]; !slices.Equal(got, []string{"a", "b", "c"}) {
		t.Errorf("the labels are %v", got)
	}
}

func TestCommitNoticesALostEnumLock(t *testing.T) {
	for _, text := range []string{"ALTER TABLE t ADD c e", "ALTER TABLE has_one ADD second e", "ALTER TYPE e ADD VALUE 'c'"} {
		e := newEngine(t)
		e.must("CREATE TABLE has_one (k int PRIMARY KEY, c e)")
		planned, overtaken := e.schema.Catalog, e.after("ALTER TYPE e ADD VALUE 'b'")
		if e.must(text); e.expected == nil {
			t.Fatalf("%s expects nothing", text)
		}
		if _, err := planned.Preview("", e.expected[:1]); err != nil {
			t.Errorf("%s cannot commit: %v", text, err)
		}
		if _, err := overtaken.Preview("", e.expected[:1]); err == nil {
			t.Errorf("%s commits after another client's change", text)
		}
	}
}

// Without a draft, a crash between two steps would leave rows that lack their default or violate a constraint.
func TestWorkOnRowsRequiresADraft(t *testing.T) {
	for text, want := range map[string]error{
		"ALTER TABLE t ADD c int DEFAULT nextval('q')":   ErrNeedsDraft,
		"ALTER TABLE t ADD c int NOT NULL":               ErrNeedsDraft,
		"ALTER TABLE t ALTER v SET NOT NULL":             ErrNeedsDraft,
		"ALTER TABLE t ALTER v TYPE bigint":              ErrNeedsDraft,
		"ALTER TABLE t ADD CHECK (v > 0)":                ErrNeedsDraft,
		"ALTER TABLE t ADD FOREIGN KEY (v) REFERENCES t": ErrNeedsDraft,
		"CREATE TABLE n AS SELECT * FROM t":              ErrNeedsDraft,
		"CREATE TABLE n AS SELECT * FROM t WITH NO DATA": nil,
		"DROP TABLE t, other":                            ErrNeedsDraft,
		"TRUNCATE t, other":                              ErrNeedsDraft,
		"ALTER TABLE other ADD c int, ADD d int":         ErrNeedsDraft,
		"ALTER TABLE t ADD c int, ADD d int":             ErrNeedsDraft,
		"ALTER TABLE t ADD c int":                        nil,
	} {
		e := newEngine(t)
		e.must("CREATE TABLE other (k int PRIMARY KEY) WITH (transactional_mode = 'off')")
		before := e.schema.Catalog
		e.lacksDraft = true
		if err := e.run(text); !errors.Is(err, want) || err != nil && e.schema.Catalog != before {
			t.Errorf("%s: got %v, want %v; the catalog has changed: %t", text, err, want, e.schema.Catalog != before)
		}
	}
}

func TestRefusedStatementChangesNothing(t *testing.T) {
	e := newEngine(t)
	e.must("CREATE TABLE child (k int REFERENCES t, c e, d int DEFAULT nextval('q'))")
	before := e.schema.Catalog
	for text, want := range map[string]string{
		"ALTER TABLE t ADD w int, ADD v int": sqlstate.DuplicateColumn,
		"DROP TABLE child, missing":          sqlstate.UndefinedTable,
		"DROP TABLE t":                       dependentObjects,
		"DROP TYPE e":                        dependentObjects,
		"DROP SEQUENCE q":                    dependentObjects,
	} {
		if err := e.run(text); sqlstate.Of(err) != want || e.schema.Catalog != before {
			t.Fatalf("%s: got %v, want %s; the catalog has changed: %t", text, err, want, e.schema.Catalog != before)
		}
	}
}
