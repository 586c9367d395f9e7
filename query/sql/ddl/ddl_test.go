package ddl

import (
	"math"
	"testing"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// The expected names, definitions and SQLSTATEs are PostgreSQL's. testEngine.objects writes the lines of a catalog.

const tableT = "CREATE TABLE t (k int PRIMARY KEY, a int, b text)"

func TestCreateTable(t *testing.T) {
	e := newDatabase(t, tableT,
		"CREATE TABLE model (a int NOT NULL DEFAULT length('a') CONSTRAINT positive CHECK (a > 0))")
	e.expectChanges(changes{
		"CREATE TABLE n (a int4, b int8, c bool)":                "+n.a int; +n.b bigint; +n.c boolean",
		"CREATE TABLE n (a varchar(5), b decimal(6, 2))":         "+n.a character varying(5); +n.b numeric(6,2)",
		`CREATE TABLE N (Lower int, "Kept" int)`:                 "+n.lower int; +n.Kept int",
		"CREATE TABLE n (a int NOT NULL DEFAULT length('a'))":    "+n.a int NOT NULL DEFAULT length('a')",
		"CREATE TABLE n (a bigserial)":                           "+n.a bigint NOT NULL FROM n_a_seq",
		"CREATE TABLE n (a int GENERATED ALWAYS AS IDENTITY)":    "+n.a int NOT NULL FROM n_a_seq",
		"CREATE TABLE n (a int UNIQUE)":                          "+n.a int; +n_a_key: UNIQUE (a)",
		"CREATE TABLE n (a int PRIMARY KEY UNIQUE)":              "+n.a int NOT NULL; +n_pkey: PRIMARY KEY (a)",
		"CREATE TABLE n (a int CHECK (a > 0))":                   "+n.a int; +n_a_check: CHECK a > 0",
		"CREATE TABLE n AS SELECT k, b AS c FROM t WITH NO DATA": "+n.k int; +n.c text",
		"CREATE TABLE n (LIKE model)":                            "+n.a int NOT NULL",
		"CREATE TABLE IF NOT EXISTS t (other int)":               "",

		"CREATE TABLE n (LIKE model INCLUDING ALL)": "+n.a int NOT NULL DEFAULT length('a'); +positive: CHECK a > 0",

		"CREATE TABLE n (a int, b int GENERATED ALWAYS AS (a * 2) STORED)": "+n.a int; +n.b int GENERATED a * 2",
		"CREATE TABLE n (a int, b int, CONSTRAINT id PRIMARY KEY (b, a))": "+n.a int NOT NULL; " +
			"+n.b int NOT NULL; +id: PRIMARY KEY (b, a)",
	})
	e.expectStates(map[string]string{
		"CREATE TABLE t (a int)":                   sqlstate.DuplicateTable,
		"CREATE TABLE missing.n (a int)":           sqlstate.InvalidSchemaName,
		"CREATE TABLE n (a int, a text)":           sqlstate.DuplicateColumn,
		"CREATE TABLE n (a missing)":               sqlstate.UndefinedObject,
		"CREATE TABLE n (a int, PRIMARY KEY (b))":  sqlstate.UndefinedColumn,
		"CREATE TABLE n (a int, UNIQUE (b))":       sqlstate.UndefinedColumn,
		"CREATE TABLE n (a int DEFAULT 'x')":       sqlstate.InvalidTextRepresentation,
		"CREATE TABLE n (LIKE missing)":            sqlstate.UndefinedTable,
		"CREATE TABLE n (a, b) AS SELECT k FROM t": sqlstate.SyntaxError,

		"CREATE TABLE n (a int GENERATED ALWAYS AS (1) STORED, b int GENERATED ALWAYS AS (a) STORED)": "42P17",
	})
}

func TestAlterColumns(t *testing.T) {
	e := newDatabase(t, "CREATE TABLE t (k int PRIMARY KEY, a int NOT NULL DEFAULT length('a'), b text)")
	const oldA = "-t.a int NOT NULL DEFAULT length('a')"
	e.expectChanges(changes{
		"ALTER TABLE t ADD c int NOT NULL DEFAULT length('b')": "+t.c int NOT NULL DEFAULT length('b')",
		"ALTER TABLE t ADD c int UNIQUE":                       "+t.c int; +t_c_key: UNIQUE (c)",
		"ALTER TABLE t ADD IF NOT EXISTS b int":                "",
		"ALTER TABLE t DROP a":                                 oldA,
		"ALTER TABLE t DROP IF EXISTS missing":                 "",
		"ALTER TABLE t RENAME b TO c":                          "-t.b text; +t.c text",
		"ALTER TABLE t ALTER a SET DEFAULT length('b')":        oldA + "; +t.a int NOT NULL DEFAULT length('b')",
		"ALTER TABLE t ALTER a DROP DEFAULT":                   oldA + "; +t.a int NOT NULL",
		"ALTER TABLE t ALTER a DROP NOT NULL":                  oldA + "; +t.a int DEFAULT length('a')",
		"ALTER TABLE t ALTER b SET NOT NULL":                   "-t.b text; +t.b text NOT NULL",
		"ALTER TABLE t ALTER a TYPE bigint":                    oldA + "; +t.a bigint NOT NULL DEFAULT length('a')",
		"ALTER TABLE t ALTER b TYPE int USING b::int":          "-t.b text; +t.b int",
		"ALTER TABLE IF EXISTS missing ADD c int":              "",
	})
	e.expectStates(map[string]string{
		"ALTER TABLE missing ADD c int":       sqlstate.UndefinedTable,
		"ALTER TABLE t ADD b int":             sqlstate.DuplicateColumn,
		"ALTER TABLE t DROP missing":          sqlstate.UndefinedColumn,
		"ALTER TABLE t RENAME a TO b":         sqlstate.DuplicateColumn,
		"ALTER TABLE t ALTER b TYPE int":      sqlstate.DatatypeMismatch,
		"ALTER TABLE t ALTER k DROP NOT NULL": "42P16",
		"ALTER TABLE t ADD PRIMARY KEY (a)":   "42P16",
		"ALTER TABLE t ALTER a DROP IDENTITY": sqlstate.NotInPrerequisiteState,
	})
}

func TestCheckAndUniqueConstraints(t *testing.T) {
	e := newDatabase(t, tableT, "ALTER TABLE t ADD CHECK (a < k) NOT VALID", "ALTER TABLE t ADD UNIQUE (a, b)",
		"CREATE UNIQUE INDEX by_b ON t (b)")
	const oldCheck, oldUnique = "-t_check: CHECK a < k NOT VALID", "-t_a_b_key: UNIQUE (a, b)"
	e.expectChanges(changes{
		"ALTER TABLE t ADD CHECK (a % 2 = 0)":                    "+t_a_check: CHECK a % 2 = 0",
		"ALTER TABLE t ADD CHECK (a > k)":                        "+t_check1: CHECK a > k",
		"ALTER TABLE t ADD CONSTRAINT u UNIQUE USING INDEX by_b": "-by_b: UNIQUE INDEX (b); +u: UNIQUE (b)",
		"ALTER TABLE t VALIDATE CONSTRAINT t_check":              oldCheck + "; +t_check: CHECK a < k",
		"ALTER TABLE t RENAME CONSTRAINT t_a_b_key TO u":         oldUnique + "; +u: UNIQUE (a, b)",
		"ALTER TABLE t RENAME CONSTRAINT t_pkey TO id":           "-t_pkey: PRIMARY KEY (k); +id: PRIMARY KEY (k)",
		"ALTER TABLE t DROP CONSTRAINT t_check":                  oldCheck,
		"ALTER TABLE t DROP CONSTRAINT t_a_b_key":                oldUnique,
		"ALTER TABLE t DROP CONSTRAINT t_pkey":                   "-t_pkey: PRIMARY KEY (k)", // k stays NOT NULL
		"ALTER TABLE t DROP CONSTRAINT IF EXISTS missing":        "",
		"ALTER TABLE t DROP a":                                   "-t.a int; " + oldCheck + "; " + oldUnique,

		"ALTER TABLE t RENAME a TO c": "-t.a int; " + oldCheck + "; " + oldUnique +
			"; +t.c int; +t_check: CHECK c < k NOT VALID; +t_a_b_key: UNIQUE (c, b)",
	})
	e.expectStates(map[string]string{
		"ALTER TABLE t ADD CHECK (missing > 0)":              sqlstate.UndefinedColumn,
		"ALTER TABLE t ADD CHECK (a + 1)":                    sqlstate.DatatypeMismatch,
		"ALTER TABLE t ADD CHECK (a > (SELECT 1))":           sqlstate.FeatureNotSupported,
		"ALTER TABLE t ADD CHECK (sum(a) > 0)":               sqlstate.GroupingError,
		"ALTER TABLE t ADD CONSTRAINT t_check CHECK (a > k)": sqlstate.DuplicateObject,
		"ALTER TABLE t ADD CONSTRAINT by_b UNIQUE (a)":       sqlstate.DuplicateTable,
		"ALTER TABLE t ADD UNIQUE USING INDEX t_a_b_key":     sqlstate.NotInPrerequisiteState,
		"ALTER TABLE t DROP CONSTRAINT missing":              sqlstate.UndefinedObject,
	})
}

func TestAddForeignKey(t *testing.T) {
	e := newDatabase(t, tableT, "CREATE TABLE keyless (k int)",
		"CREATE TABLE p (id bigint PRIMARY KEY, code text UNIQUE, plain int, late int UNIQUE DEFERRABLE)")
	const add, added = "ALTER TABLE t ADD FOREIGN KEY ", "+t_a_fkey: FOREIGN KEY (a) REFERENCES "
	e.expectChanges(changes{
		add + "(a) REFERENCES p":                      added + "p(id)",
		add + "(a) REFERENCES t":                      added + "t(k)",
		add + "(b) REFERENCES p (code)":               "+t_b_fkey: FOREIGN KEY (b) REFERENCES p(code)",
		add + "(a) REFERENCES p MATCH FULL NOT VALID": added + "p(id) MATCH FULL NOT VALID",
		add + "(a) REFERENCES p ON DELETE CASCADE":    added + "p(id) ON DELETE CASCADE",
		add + "(a) REFERENCES p ON UPDATE SET NULL":   added + "p(id) ON UPDATE SET NULL",
		add + "(a) REFERENCES p INITIALLY DEFERRED":   added + "p(id) DEFERRABLE INITIALLY DEFERRED",
	})
	e.expectStates(map[string]string{
		add + "(a) REFERENCES missing":     sqlstate.UndefinedTable,
		add + "(missing) REFERENCES p":     sqlstate.UndefinedColumn,
		add + "(a) REFERENCES p (missing)": sqlstate.UndefinedColumn,
		add + "(b) REFERENCES p":           sqlstate.DatatypeMismatch,
		add + "(a, k) REFERENCES p":        "42830",
		add + "(a) REFERENCES p (plain)":   "42830",
		add + "(a) REFERENCES p (late)":    sqlstate.NotInPrerequisiteState,
	})
}

func TestIndexes(t *testing.T) {
	e := newDatabase(t, tableT, "CREATE INDEX ON t (a)")
	e.expectChanges(changes{
		"CREATE INDEX ON t (a)":                       "+t_a_idx1: INDEX (a)",
		"CREATE INDEX ON t (b, a DESC)":               "+t_b_a_idx: INDEX (b, a DESC)",
		"CREATE INDEX ON t (lower(b))":                "+t_lower_idx: INDEX (lower(b))",
		"CREATE INDEX ON t (b) INCLUDE (a)":           "+t_b_a_idx: INDEX (b)",
		"CREATE UNIQUE INDEX ON t (b)":                "+t_b_idx: UNIQUE INDEX (b)",
		"CREATE UNIQUE INDEX x ON t (b) WHERE a > 0":  "+x: UNIQUE INDEX (b) WHERE a > 0",
		"CREATE INDEX IF NOT EXISTS t_a_idx ON t (b)": "",
		"ALTER INDEX t_a_idx RENAME TO x":             "-t_a_idx: INDEX (a); +x: INDEX (a)",
		"DROP INDEX t_a_idx":                          "-t_a_idx: INDEX (a)",
		"DROP INDEX IF EXISTS missing":                "",
		"ALTER TABLE t DROP a":                        "-t.a int; -t_a_idx: INDEX (a)",
	})
	e.expectStates(map[string]string{
		"CREATE INDEX ON missing (a)":        sqlstate.UndefinedTable,
		"CREATE INDEX ON t (missing)":        sqlstate.UndefinedColumn,
		"CREATE INDEX t_a_idx ON t (b)":      sqlstate.DuplicateTable,
		"CREATE INDEX ON t ((a + random()))": "42P17",
		"ALTER INDEX t_a_idx RENAME TO t":    sqlstate.DuplicateTable,
		"DROP INDEX missing":                 sqlstate.UndefinedObject,
	})
}

func TestNamesOfOtherKindsOfRelations(t *testing.T) {
	e := newDatabase(t, tableT, "CREATE INDEX x ON t (a)", "CREATE SEQUENCE q", "CREATE VIEW v AS SELECT k FROM t")
	e.expectStates(map[string]string{
		"CREATE TABLE q (a int)": sqlstate.DuplicateTable,
		"CREATE TABLE v (a int)": sqlstate.DuplicateTable,
		"CREATE SEQUENCE t":      sqlstate.DuplicateTable,
		"CREATE SEQUENCE x":      sqlstate.DuplicateTable,
		"CREATE SEQUENCE v":      sqlstate.DuplicateTable,
		"DROP TABLE v":           sqlstate.WrongObjectType,
		"DROP VIEW t":            sqlstate.WrongObjectType,
	})
}

func TestDropAndItsDependents(t *testing.T) {
	e := newDatabase(t, "CREATE TYPE mood AS ENUM ('sad')", "CREATE SEQUENCE q",
		"CREATE TABLE p (code int UNIQUE)",
		"CREATE TABLE c (code int REFERENCES p (code), m mood, n int DEFAULT nextval('q'), shown int)",
		"CREATE SEQUENCE owned OWNED BY p.code",
		"CREATE VIEW v AS SELECT shown FROM c", "CREATE VIEW over_v AS SELECT shown FROM v")
	const key, unique = "-c_code_fkey: FOREIGN KEY (code) REFERENCES p(code)", "-p_code_key: UNIQUE (code)"
	for text, cascade := range (changes{
		"DROP TABLE p": "-p.code int; -sequence owned; " + unique + "; " + key, // c stays
		"ALTER TABLE p DROP CONSTRAINT p_code_key": unique + "; " + key,
		"ALTER TABLE c DROP shown":                 "-c.shown int; -view v; -view over_v",
		"DROP VIEW v":                              "-view v; -view over_v",
		"DROP TYPE mood":                           "-enum mood (sad); -c.m mood",
		"DROP SEQUENCE q":                          "-sequence q; -c.n int FROM q; +c.n int",
	}) {
		e.expectStates(map[string]string{text: sqlstate.DependentObjects})
		e.expectChanges(changes{text + " CASCADE": cascade})
	}
	e.expectChanges(changes{
		"DROP VIEW v, over_v":          "-view v; -view over_v",
		"ALTER TABLE c DROP code":      "-c.code int; " + key,
		"DROP TABLE IF EXISTS missing": "",
	})
	e.expectStates(map[string]string{
		"DROP TABLE missing":  sqlstate.UndefinedTable,
		"DROP SCHEMA missing": sqlstate.InvalidSchemaName,
		"DROP SCHEMA public":  sqlstate.DependentObjects,
		"TRUNCATE p":          sqlstate.FeatureNotSupported,
	})
}

func TestEnums(t *testing.T) {
	e := newDatabase(t, "CREATE TYPE e AS ENUM ('a', 'b')", "CREATE TABLE t (c e)")
	const old = "-enum e (a, b); "
	e.expectChanges(changes{
		"ALTER TYPE e ADD VALUE 'x'":               old + "+enum e (a, b, x)",
		"ALTER TYPE e ADD VALUE 'x' BEFORE 'a'":    old + "+enum e (x, a, b)",
		"ALTER TYPE e ADD VALUE 'x' AFTER 'a'":     old + "+enum e (a, x, b)",
		"ALTER TYPE e ADD VALUE IF NOT EXISTS 'a'": "",
		"ALTER TYPE e RENAME VALUE 'a' TO 'x'":     old + "+enum e (x, b)",
		"ALTER TYPE e RENAME TO f":                 old + "+enum f (a, b); -t.c e; +t.c f",
	})
	e.expectStates(map[string]string{
		"CREATE TYPE e AS ENUM ('x')":          sqlstate.DuplicateObject,
		"ALTER TYPE missing ADD VALUE 'x'":     sqlstate.UndefinedObject,
		"ALTER TYPE e ADD VALUE 'a'":           sqlstate.DuplicateObject,
		"ALTER TYPE e ADD VALUE 'x' AFTER 'y'": sqlstate.InvalidParameterValue,
		"ALTER TYPE e RENAME VALUE 'a' TO 'b'": sqlstate.DuplicateObject,
	})
}

func TestOptionsOfSequences(t *testing.T) {
	type numbers struct{ start, increment, least, most int64 }
	for _, c := range []struct {
		create, alter string
		want          numbers
	}{
		{"", "", numbers{1, 1, 1, math.MaxInt64}},
		{"AS smallint", "", numbers{1, 1, 1, math.MaxInt16}},
		{"AS integer INCREMENT -2", "", numbers{-1, -2, math.MinInt32, -1}},
		{"MINVALUE 5", "", numbers{5, 1, 5, math.MaxInt64}},
		{"INCREMENT -1 MAXVALUE 9", "", numbers{9, -1, math.MinInt64, 9}},
		{"START 3 MAXVALUE 9", "INCREMENT 2", numbers{3, 2, 1, 9}},
		{"MINVALUE 5 MAXVALUE 9", "NO MINVALUE NO MAXVALUE", numbers{5, 1, 1, math.MaxInt64}},
		// A new type changes only the bounds that were those of the old type.
		{"AS smallint", "AS integer", numbers{1, 1, 1, math.MaxInt32}},
		{"AS smallint INCREMENT -1", "AS integer", numbers{-1, -1, math.MinInt32, -1}},
		{"AS smallint MAXVALUE 9", "AS integer", numbers{1, 1, 1, 9}},
	} {
		create, bad := syntax.ParseDDL("CREATE SEQUENCE q " + c.create)
		if bad != nil {
			t.Fatal(bad)
		}
		q := withOptions(schema.Sequence{}, create.Sequence)
		if c.alter != "" {
			alter, bad := syntax.ParseDDL("ALTER SEQUENCE q " + c.alter)
			if bad != nil {
				t.Fatal(bad)
			}
			q = withOptions(q, &alter.Actions[0].Sequence)
		}
		if got := (numbers{q.Start, q.Increment, q.Min, q.Max}); got != c.want {
			t.Errorf("%q, then %q: got %+v, want %+v", c.create, c.alter, got, c.want)
		}
	}
	newDatabase(t, tableT).expectStates(map[string]string{
		"CREATE SEQUENCE q INCREMENT 0":                sqlstate.InvalidParameterValue,
		"CREATE SEQUENCE q MINVALUE 5 MAXVALUE 5":      sqlstate.InvalidParameterValue,
		"CREATE SEQUENCE q START 0":                    sqlstate.InvalidParameterValue,
		"CREATE SEQUENCE q AS smallint MAXVALUE 40000": sqlstate.InvalidParameterValue,
		"CREATE SEQUENCE q OWNED BY t.missing":         sqlstate.UndefinedColumn,
	})
}
