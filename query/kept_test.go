package query

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/fault/shortcuttest"
)

// termsByType has terms that a type accepts, and some that it refuses or rounds.
var termsByType = [][]string{
	{"int", "1", "-7", "- 7", "--7\n7", "2147483648", "1 + 2", "-(3)", "1.0", "(int) 4"},
	{"bigint", "9007199254740993", "-9223372036854775808", "2 * -3"},
	{"varint", "123456789012345678901234567890", "-0"},
	{"decimal", "1.50", "1.5", "-1e3", "7"},
	{"double", "-0.0", "0", "0.1", "NaN", "-Infinity", "1e999", "7/2"},
	{"float", "0.1", "-0.0", "16777217"},
	{"text", "''", "'it''s'", "$$a'b$$", "'? = 1, 2)'", "'a // b'", "'é'", "'\xff'", "'a' + 'b'"},
	{"ascii", "'a'", "'é'"},
	{"blob", "0x", "0xCAFE", "0xabc", "text_as_blob('a')"},
	{"boolean", "true", "FALSE"},
	{"uuid", "123e4567-e89b-42d3-a456-426614174000"},
	{"timeuuid", "123e4567-e89b-12d3-a456-426614174000", "123e4567-e89b-42d3-a456-426614174000"},
	{"timestamp", "'2024-02-29 23:59:59.123'", "'2024-02-29 23:59:59.1234'", "-5", "''"},
	{"date", "'2024-02-29'", "'20240102'", "5", "'2023-02-29'"},
	{"time", "'23:59:59.5'", "5"},
	{"inet", "'127.0.0.1'", "'::1'", "'x'"},
	{"duration", "1h30m", "-2d", "P1D"},
	{"json", `'{"a": 1.0}'`, "'{'"},
	{"frozen<map<text, int>>", "{'a': 1}", "{}"},
	{"frozen<tuple<int, text>>", "(1, 'a')", "(2)"},
}

// drawnStatements runs statements with constants on a new table, between schema changes, and describes all results.
func drawnStatements(t *testing.T, random *rand.Rand) string {
	e, _ := testEngine(t)
	s := &Session{Direct: true}
	must(t, e, s, "CREATE KEYSPACE a WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE KEYSPACE b WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "USE a")
	key, value := shortcuttest.Pick(random, termsByType[:16]...), shortcuttest.Pick(random, termsByType...)
	for _, keyspace := range []string{"a", "b"} {
		must(t, e, s, fmt.Sprintf("CREATE TABLE %s.t (k %s, c int, v %s, PRIMARY KEY (k, c))", keyspace, key[0], value[0]))
	}
	term := func(of []string) string {
		if random.IntN(12) == 0 {
			return shortcuttest.Pick(random, "null", "?", "1", "'1'", "true", "0x01", "1.5")
		}
		return shortcuttest.Pick(random, of[1:]...)
	}
	var log strings.Builder
	for i := range 60 {
		text := shortcuttest.Pick(random,
			"INSERT INTO t (k, c, v) VALUES (%s, 1, %s)", "insert into t (k,c,v) values(%s,-1,%s) USING TTL 0;",
			"UPDATE t SET v = %[2]s WHERE k = %[1]s AND c = 1", "DELETE FROM t WHERE k = %s AND c = -1 /* %.0s */",
			"SELECT * FROM t WHERE k = %s AND c = 1%.0s", "SELECT v FROM t WHERE k=%s AND c=1 AND v=%s ALLOW FILTERING",
			"SELECT * FROM t WHERE k = %s LIMIT 5%.0s", "SELECT JSON c, v FROM t WHERE k = %s AND c = -1 // %.0s",
			"SELECT * FROM t%.0s%.0s", "SELECT count(*) FROM t x%.0s%.0s")
		text = fmt.Sprintf(text, term(key), term(value))
		if random.IntN(12) == 0 {
			text = shortcuttest.Pick(random, "USE a", "USE b", "ALTER TABLE t ADD w int", "ALTER TABLE t DROP w")
		}
		if s.Language = LanguageAuto; random.IntN(8) == 0 {
			s.Language = LanguageSQL
		}
		p := testParams()
		p.Timestamp, p.PageSize = int64(i+1), shortcuttest.Pick(random, 0, 1, 100)
		if res, err := e.Query(t.Context(), s, text, p); err != nil {
			fmt.Fprintf(&log, "%s: %v\n", text, err)
		} else {
			fmt.Fprintf(&log, "%s: %d %x %v %q %t\n", text, len(res.Columns), res.Rows, res.PageState != nil, res.Warnings, res.SQL)
		}
	}
	return log.String()
}

func TestShapesChangeNoAnswer(t *testing.T) {
	shortcuttest.Compare(t, fault.Shapes, 120, func(random *rand.Rand) string { return drawnStatements(t, random) })
}

func TestKeptPlansChangeNoAnswer(t *testing.T) {
	shortcuttest.Compare(t, fault.KeptPlans, 40, func(random *rand.Rand) string { return drawnStatements(t, random) })
}

func TestTextsEvictNoPreparedStatement(t *testing.T) {
	e, _, s := smallTable(t)
	prepared, err := e.Prepare(t.Context(), s, "SELECT v FROM t", "")
	if err != nil {
		t.Fatal(err)
	}
	for i := range DefaultMaxPrepared + 1 {
		must(t, e, s, fmt.Sprintf("SELECT v AS a%d FROM t WHERE k = 1", i))
	}
	if kept := e.kept.len(); kept > maxKept || kept < maxKept/2 {
		t.Errorf("%d plans are kept", kept)
	}
	if _, err := e.Execute(t.Context(), s, prepared.ID, testParams()); err != nil {
		t.Error(err)
	}
}

func TestATypedStatementFollowsSchemaChanges(t *testing.T) {
	e, _, s := smallTable(t)
	typed, err := e.Type(t.Context(), budget.NewMeter(t.Context(), nil), s, "SELECT * FROM t WHERE k = ?", nil)
	if err != nil {
		t.Fatal(err)
	}
	p := testParams()
	p.Values = [][]byte{int32Bytes(1)}
	must(t, e, s, "ALTER TABLE t ADD w int")
	if res, err := typed.Run(t.Context(), p); err != nil || len(res.Columns) != 4 {
		t.Errorf("after a column was added: %+v, %v", res, err)
	}
	must(t, e, s, "DROP TABLE t", "CREATE TABLE t (k float PRIMARY KEY)")
	if _, err := typed.Run(t.Context(), p); err != error(wire.ErrRetyped) {
		t.Errorf("after the key got another type: %v", err)
	}
}

func TestAClientLeavesAStartedText(t *testing.T) {
	_, n, _ := smallTable(t)
	silent := &silentNode{oneNode: n}
	e, s := NewEngine(silent, plainOptions()), &Session{Keyspace: "ks", Direct: true}
	const text = "INSERT INTO t (k, c, v) VALUES (1, 1, 'a')"
	must(t, NewEngine(n, plainOptions()), s, text)
	e.planShape(t.Context(), s, "INSERT INTO t (k, c, v) VALUES (?, ?, ?)", "ks")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := e.Query(ctx, s, text, testParams()); err == nil || len(silent.waiting) != 1 {
		t.Fatalf("%d writes have begun, and the error is %v", len(silent.waiting), err)
	}
	silent.waiting[0]() // nobody waits for it
}
