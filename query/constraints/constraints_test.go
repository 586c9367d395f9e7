package constraints

import (
	"cmp"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// The expected results are those of PostgreSQL's manual, chapter "Constraints", except where a test is about CQL.

const (
	accepted   = ""
	notNull    = sqlstate.NotNullViolation
	failsCheck = sqlstate.CheckViolation
	duplicate  = sqlstate.UniqueViolation
	orphan     = sqlstate.ForeignKeyViolation
)

// stateOf returns the SQLSTATE of an error, or its text if it has none.
func stateOf(err error) string {
	if err == nil {
		return accepted
	}
	return cmp.Or(sqlstate.Of(err), err.Error())
}

// scenario is a series of statements. want is the SQLSTATE of the last statement, or else the rows of t after it.
type scenario struct {
	name  string
	edits []edit
	want  string
}

// runScenarios runs each scenario twice on a new database: with one round a statement, and in a SQL transaction.
func runScenarios(t *testing.T, columns string, setUp func(*testDB), scenarios ...scenario) {
	t.Helper()
	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			for _, inSQL := range []bool{false, true} {
				db, last := newDB(t, columns), len(s.edits)-1
				db.inSQL = inSQL
				setUp(db)
				db.must(s.edits[:last]...)
				err := db.run(s.edits[last])
				if got := cmp.Or(stateOf(err), db.rows()); got != s.want {
					t.Errorf("in SQL: %t: got %q (%v), want %q", inSQL, got, err, s.want)
				}
			}
		})
	}
}

func TestRulesOfColumns(t *testing.T) {
	db := newDB(t, "a int NOT NULL, b int CHECK b > 0")
	for _, c := range []struct {
		name string
		edit edit
		want string
	}{
		{"valid values", insert("t", 1, 0, 1), accepted},
		{"null in a NOT NULL column", insert("t", 1, null, 1), notNull},
		{"an INSERT omits a NOT NULL column", edit{table: "t", inserts: true}, notNull},
		{"an UPDATE omits a NOT NULL column", update("t", 1, "b", 1), accepted},
		{"an UPDATE sets null", update("t", 1, "a", null), notNull},
		{"a CHECK is false", update("t", 1, "b", 0), failsCheck},
		{"a CHECK is null", insert("t", 1, 0, null), accepted},
	} {
		w, m := &plan.Write{Table: db.table("t"), Marker: c.edit.inserts}, db.writeOf(c.edit).Mutation
		w.Checks = plan.ChecksOf(w.Table)
		if err := CheckWrite(w, &m, nil, testNow); stateOf(err) != c.want {
			t.Errorf("%s: got %q (%v), want %q", c.name, stateOf(err), err, c.want)
		}
	}
}

// CQL can leave a column without a value although it writes no null.
func TestNotNullAfterUpsertsAndTTLs(t *testing.T) {
	db := newDB(t, "a int NOT NULL, b int")
	db.must(insert("t", 1, 1, 1), insert("t", 2, 2, 2).withTTL(60), insert("t", 3, null, 3))
	for _, c := range []struct {
		name     string
		edit     edit
		want     string
		adjusted bool
	}{
		{"an UPDATE of another column", update("t", 1, "b", 5), accepted, false},
		{"an UPDATE creates a row without the value", update("t", 9, "b", 5), notNull, false},
		{"an UPDATE creates a row with the value", update("t", 9, "a", 5), accepted, false},
		{"the value expires before its row", update("t", 1, "a", 5).withTTL(60), notNull, false},
		{"another column outlives the value", update("t", 2, "b", 5).withTTL(600), notNull, false},
		{"an UPDATE without a TTL gets that of the row", update("t", 2, "b", 5), accepted, true},
		{"a row that already lacks the value", update("t", 3, "b", 5), accepted, false},
		{"a DELETE", remove("t", 1), accepted, false},
	} {
		n, m := NotNull{db.catalog, db.table("t"), testNow, c.edit.ttl > 0}, db.writeOf(c.edit).Mutation
		adjusted, err := n.Check(db.page(db.rowOf("t", c.edit.key)), &m)
		if stateOf(err) != c.want || adjusted != c.adjusted {
			t.Errorf("%s: got %v, adjusted: %t; want %q, adjusted: %t", c.name, err, adjusted, c.want, c.adjusted)
		}
	}
}

func TestCheckOfTheWholeRow(t *testing.T) {
	runScenarios(t, "", func(db *testDB) {
		db.constrain(schema.ConstraintChange{Check: &schema.RowCheck{Name: "c", Condition: db.expression("a", "<", "b")}})
		db.must(insert("t", 1, 1, 5))
	}, []scenario{
		{"true", []edit{update("t", 1, "a", 4)}, "(1,4,5)"},
		{"false", []edit{insert("t", 2, 5, 5)}, failsCheck},
		{"false with a stored value", []edit{update("t", 1, "a", 5)}, failsCheck},
		{"null", []edit{update("t", 1, "b", null)}, "(1,1,null)"},
		{"a deleted row", []edit{remove("t", 1)}, ""},
	}...)
}

func TestGeneratedColumn(t *testing.T) {
	runScenarios(t, "a int, b int CHECK b < 100", func(db *testDB) {
		sum := &schema.Generated{Column: db.refs("t", "b")[0], Value: db.expression("k", "+", "a")}
		db.constrain(schema.ConstraintChange{Generated: sum})
		db.addUnique("t", schema.Shape{}, "b")
		db.must(insert("t", 1, 10, null))
	}, []scenario{
		{"is computed for a new row", []edit{insert("t", 2, 20, null)}, "(1,10,11) (2,20,22)"},
		{"follows a column", []edit{update("t", 1, "a", 5)}, "(1,5,6)"},
		{"follows the key", []edit{update("t", 1, "k", 0)}, "(0,10,10)"},
		{"becomes null", []edit{update("t", 1, "a", null)}, "(1,null,null)"},
		{"keeps no written value", []edit{update("t", 1, "b", 50)}, "(1,10,11)"},
		{"obeys its CHECK", []edit{update("t", 1, "a", 99)}, failsCheck},
		{"obeys its unique index", []edit{insert("t", 2, 9, null)}, duplicate},
	}...)
}

func TestUniqueIndex(t *testing.T) {
	runScenarios(t, "", func(db *testDB) {
		db.addUnique("t", schema.Shape{}, "a", "b")
		db.must(insert("t", 1, 7, 7))
	}, []scenario{
		{"all columns are equal", []edit{insert("t", 2, 7, 7)}, duplicate},
		{"one column differs", []edit{insert("t", 2, 7, 8)}, "(1,7,7) (2,7,8)"},
		{"an UPDATE makes them equal", []edit{insert("t", 2, 7, 8), update("t", 2, "b", 7)}, duplicate},
		{"a row keeps its values", []edit{update("t", 1, "a", 7)}, "(1,7,7)"},
		{"nulls are distinct", []edit{update("t", 1, "b", null), insert("t", 2, 7, null)}, "(1,7,null) (2,7,null)"},
		{"a DELETE frees the values", []edit{remove("t", 1), insert("t", 2, 7, 7)}, "(2,7,7)"},
		{"an UPDATE frees the values", []edit{update("t", 1, "a", 8), insert("t", 2, 7, 7)}, "(1,8,7) (2,7,7)"},
		{"freed values are taken once", []edit{remove("t", 1), insert("t", 2, 7, 7), insert("t", 3, 7, 7)}, duplicate},
		{"a row takes its values to a new key", []edit{update("t", 1, "k", 2), insert("t", 3, 7, 7)}, duplicate},
		{"the new key is taken", []edit{insert("t", 2, 8, 8), update("t", 1, "k", 2)}, duplicate},
	}...)
	runScenarios(t, "", func(db *testDB) { db.addUnique("t", schema.Shape{NullsEqual: true}, "a") },
		scenario{"NULLS NOT DISTINCT", []edit{insert("t", 1, null, 1), insert("t", 2, null, 2)}, duplicate})
}

func TestPartialUniqueIndex(t *testing.T) {
	runScenarios(t, "", func(db *testDB) {
		db.addUnique("t", schema.Shape{Where: new(db.expression("a", "<", "b"))}, "a")
		db.must(insert("t", 1, 5, 9))
	}, []scenario{
		{"WHERE is true", []edit{insert("t", 2, 5, 8)}, duplicate},
		{"WHERE is false", []edit{insert("t", 2, 5, 0)}, "(1,5,9) (2,5,0)"},
		{"WHERE is null", []edit{insert("t", 2, 5, null)}, "(1,5,9) (2,5,null)"},
		{"a row enters the index", []edit{insert("t", 2, 5, 0), update("t", 2, "b", 8)}, duplicate},
		{"a row leaves the index", []edit{update("t", 1, "b", 0), insert("t", 2, 5, 8)}, "(1,5,0) (2,5,8)"},
	}...)
}

func TestDuplicateInOneStatement(t *testing.T) {
	db := newDB(t, "")
	db.addUnique("t", schema.Shape{}, "a")
	if err := db.run(insert("t", 1, 7, 1), insert("t", 2, 7, 2)); stateOf(err) != duplicate {
		t.Errorf("got %v, and the rows %s", err, db.rows())
	}
}

func TestForeignKeyNeedsItsParent(t *testing.T) {
	runScenarios(t, "", func(db *testDB) {
		db.addForeignKey(schema.ForeignKey{}, "a", "parent", "k")
		db.must(insert("parent", 1, 0, 0), insert("parent", 2, 0, 0), insert("t", 10, 1, 0))
	}, []scenario{
		{"a new child has no parent", []edit{insert("t", 11, 3, 0)}, orphan},
		{"an updated child has no parent", []edit{update("t", 10, "a", 3)}, orphan},
		{"null needs no parent", []edit{update("t", 10, "a", null)}, "(10,null,0)"},
		{"a deleted parent gets no child", []edit{remove("parent", 2), insert("t", 11, 2, 0)}, orphan},
		{"another column of the parent changes", []edit{update("parent", 1, "a", 5)}, "(10,1,0)"},
		{"the parent goes after its child", []edit{remove("t", 10), remove("parent", 1)}, ""},
		{"the former parent goes", []edit{update("t", 10, "a", 2), remove("parent", 1)}, "(10,2,0)"},
		{"the new parent stays", []edit{update("t", 10, "a", 2), remove("parent", 2)}, orphan},
		{"the parent cannot expire", []edit{insert("parent", 1, 0, 0).withTTL(60)}, orphan},
	}...)
}

func TestActionsOfForeignKeys(t *testing.T) {
	for _, c := range []struct {
		name, column       string
		action             schema.Action
		onDelete, onUpdate string
	}{
		{"NO ACTION", "a int", schema.NoAction, orphan, orphan},
		{"RESTRICT", "a int", schema.Restrict, orphan, orphan},
		{"CASCADE", "a int", schema.Cascade, "(11,2,0)", "(10,3,0) (11,2,0)"},
		{"CASCADE against a CHECK", "a int CHECK a < 3", schema.Cascade, "(11,2,0)", failsCheck},
		{"SET NULL", "a int DEFAULT 2", schema.SetNull, "(10,null,0) (11,2,0)", "(10,null,0) (11,2,0)"},
		{"SET NULL against NOT NULL", "a int NOT NULL", schema.SetNull, notNull, notNull},
		{"SET DEFAULT", "a int DEFAULT 2", schema.SetDefault, "(10,2,0) (11,2,0)", "(10,2,0) (11,2,0)"},
		{"SET DEFAULT without a default", "a int", schema.SetDefault, "(10,null,0) (11,2,0)", "(10,null,0) (11,2,0)"},
		{"SET DEFAULT to a missing parent", "a int DEFAULT 9", schema.SetDefault, orphan, orphan},
		{"SET DEFAULT to the parent that goes", "a int DEFAULT 1", schema.SetDefault, orphan, orphan},
	} {
		with := func(key schema.ForeignKey) func(*testDB) {
			return func(db *testDB) {
				db.addForeignKey(key, "a", "parent", "k")
				db.must(insert("parent", 1, 0, 0), insert("parent", 2, 0, 0))
				db.must(insert("t", 10, 1, 0), insert("t", 11, 2, 0))
			}
		}
		runScenarios(t, c.column+", b int", with(schema.ForeignKey{OnDelete: c.action}),
			scenario{"ON DELETE " + c.name, []edit{remove("parent", 1)}, c.onDelete})
		runScenarios(t, c.column+", b int", with(schema.ForeignKey{OnUpdate: c.action}),
			scenario{"ON UPDATE " + c.name, []edit{update("parent", 1, "k", 3)}, c.onUpdate})
	}
}

func TestForeignKeyToItsOwnTable(t *testing.T) {
	runScenarios(t, "", func(db *testDB) {
		db.addForeignKey(schema.ForeignKey{OnDelete: schema.Cascade}, "a", "t", "k")
		db.must(insert("t", 1, null, 0), insert("t", 2, 1, 0), insert("t", 3, 2, 0), insert("t", 4, 3, 0))
	}, []scenario{
		{"a cascade reaches all descendants", []edit{remove("t", 2)}, "(1,null,0)"},
		{"a cascade ends in a cycle", []edit{update("t", 1, "a", 4), remove("t", 3)}, ""},
		{"a row is its own parent", []edit{remove("t", 1), insert("t", 5, 5, 0)}, "(5,5,0)"},
	}...)
}

func TestForeignKeyToAUniqueIndex(t *testing.T) {
	with := func(key schema.ForeignKey) func(*testDB) {
		return func(db *testDB) {
			db.addUnique("parent", schema.Shape{}, "a", "b")
			db.addForeignKey(key, "a b", "parent", "a b")
			db.must(insert("parent", 1, 5, 6))
		}
	}
	runScenarios(t, "", with(schema.ForeignKey{OnUpdate: schema.Cascade}), []scenario{
		{"one column differs", []edit{insert("t", 1, 5, 7)}, orphan},
		{"the parent has other values now", []edit{update("parent", 1, "b", 7), insert("t", 1, 5, 6)}, orphan},
		{"an UPDATE cascades", []edit{insert("t", 1, 5, 6), update("parent", 1, "b", 7)}, "(1,5,7)"},
		{"MATCH SIMPLE with one null", []edit{insert("t", 1, 9, null)}, "(1,9,null)"},
	}...)
	runScenarios(t, "", with(schema.ForeignKey{Full: true}), []scenario{
		{"MATCH FULL with one null", []edit{insert("t", 1, 5, null)}, orphan},
		{"MATCH FULL with only nulls", []edit{insert("t", 1, null, null)}, "(1,null,null)"},
	}...)
}

func TestDeferredConstraints(t *testing.T) {
	for _, c := range []struct {
		name     string
		edits    []edit
		atCommit string
	}{
		{"the parent comes after its child", []edit{insert("t", 3, 9, 3), insert("parent", 9, 0, 0)}, accepted},
		{"the parent never comes", []edit{insert("t", 3, 9, 3)}, orphan},
		{"the orphan is deleted", []edit{insert("t", 3, 9, 3), remove("t", 3)}, accepted},
		{"the parent is deleted", []edit{remove("parent", 1)}, orphan},
		{"the parent comes back", []edit{remove("parent", 1), insert("parent", 1, 0, 0)}, accepted},
		{"two rows swap unique values", []edit{update("t", 1, "b", 2), update("t", 2, "b", 1)}, accepted},
		{"a duplicate stays", []edit{update("t", 1, "b", 2)}, duplicate},
	} {
		t.Run(c.name, func(t *testing.T) {
			db := newDB(t, "")
			db.inSQL = true
			db.addForeignKey(schema.ForeignKey{Deferrable: true, Deferred: true}, "a", "parent", "k")
			db.addUnique("t", schema.Shape{Deferrable: true, Deferred: true}, "b")
			db.must(insert("parent", 1, 0, 0), insert("t", 1, 1, 1), insert("t", 2, 1, 2))
			db.check(db.commit())
			db.must(c.edits...)
			if err := db.commit(); stateOf(err) != c.atCommit {
				t.Errorf("COMMIT: got %v, want %q", err, c.atCommit)
			}
		})
	}
	runScenarios(t, "", func(db *testDB) {
		key := schema.ForeignKey{OnDelete: schema.Restrict, Deferrable: true, Deferred: true}
		db.addForeignKey(key, "a", "parent", "k")
		db.must(insert("parent", 1, 0, 0), insert("t", 1, 1, 1))
	}, scenario{"RESTRICT is never deferred", []edit{remove("parent", 1)}, orphan})
}

func TestErrorsNameTheConstraintAndOnlyReadableValues(t *testing.T) {
	db := newDB(t, "")
	db.addForeignKey(schema.ForeignKey{}, "a", "parent", "k")
	db.addUnique("t", schema.Shape{}, "b")
	db.must(insert("parent", 41, 0, 0), insert("t", 1, 41, 42))
	for _, c := range []struct {
		edit                    edit
		constraint, value, text string
	}{
		{insert("t", 2, 41, 42), "t_key", "42", `Key (b)=(42) already exists`},
		{insert("t", 2, 43, 0), "t_fkey", "43", `Key (a)=(43) is not present in table "parent"`},
		{remove("parent", 41), "t_fkey", "41", `Key (k)=(41) is still referenced from table "t"`},
	} {
		db.hidden = false
		err := db.run(c.edit)
		if err == nil || !strings.Contains(err.Error(), c.text) || dberr.Of(err).Name != c.constraint {
			t.Errorf("got %v, want %s of constraint %s", err, c.text, c.constraint)
		}
		db.hidden = true
		if err := db.run(c.edit); err == nil || strings.Contains(err.Error(), c.value) {
			t.Errorf("a client without SELECT got %v, want an error without %s", err, c.value)
		}
	}
}
