package shell

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/load"
	"github.com/nodedb/nodedb/query/client/unload"
	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// reloader unloads tables of one node, and loads the files.
type reloader struct {
	*nodetest.Cluster
	t *testing.T
}

func startReloader(t *testing.T) reloader {
	db := nodetest.Start(t)
	db.Exec("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}; CREATE DATABASE app")
	return reloader{db, t}
}

func (r reloader) unload(table string, o unload.Options) []byte {
	r.t.Helper()
	var file bytes.Buffer
	o.To.Hosts = r.Hosts()
	o.Keyspace, o.Table, _ = strings.Cut(table, ".")
	if _, err := unload.Run(r.t.Context(), o, &file); err != nil {
		r.t.Fatalf("unload of %s as %s: %v", table, o.Format, err)
	}
	return file.Bytes()
}

func (r reloader) load(table string, file []byte, format formats.Format, o load.Options) {
	r.t.Helper()
	o.Hosts, o.Table, o.Input, o.Name = r.Hosts(), table, bytes.NewReader(file), "rows."+string(format)
	o.Rejected = func(j load.Reject) { r.t.Errorf("%s as %s rejects a row: %.300s", table, format, fmt.Sprint(j)) }
	if _, err := load.Run(r.t.Context(), o); err != nil {
		r.t.Errorf("load of %s as %s: %v", table, format, err)
	}
}

// rows returns a table's rows in JSON, sorted.
func (r reloader) rows(table string, times bool) []string {
	file := r.unload(table, unload.Options{Format: formats.NDJSON, Times: times})
	return slices.Sorted(strings.Lines(rowTimes.ReplaceAllString(string(file), "}")))
}

// rowTimes matches the write time and expiry of the row itself, which a load may change.
var rowTimes = regexp.MustCompile(`,"writetime\(\)":\w+,"expires\(\)":\w+}`)

// reloadedTable is a kind of table. Its statements have %[1]s for its name.
type reloadedTable struct{ name, definition, writes string }

// reload copies a table through a file of each format, with and without write times. It loads each file twice if the
// table has counters, which must not be added up.
func (r reloader) reload(c reloadedTable, through ...formats.Format) {
	counters := strings.Contains(c.definition, "counter")
	r.Exec(fmt.Sprintf("CREATE TABLE %s "+c.definition+"; "+c.writes, c.name))
	for _, times := range []bool{false, true} {
		if times && counters {
			continue
		}
		want := r.rows(c.name, times)
		for _, format := range through {
			copied := fmt.Sprintf("%s_%s_%t", c.name, format, times)
			r.Exec("CREATE TABLE " + copied + " " + c.definition)
			file := r.unload(c.name, unload.Options{Format: format, Times: times})
			if r.load(copied, file, format, load.Options{}); counters {
				r.load(copied, file, format, load.Options{})
			}
			if got := r.rows(copied, times); len(want) == 0 || !slices.Equal(got, want) {
				r.t.Errorf("%s has %.200q, want %.200q", copied, got, want)
			}
		}
	}
}

func TestLoadReadsEveryKindOfTable(t *testing.T) {
	r := startReloader(t)
	through := []formats.Format{formats.CSV, formats.NDJSON}
	if testscale.AtLeast(testscale.CI) {
		through = append(through, formats.TSV, formats.Parquet, formats.Workbook)
	}
	for _, c := range []reloadedTable{
		{"ks.flat", "(k int PRIMARY KEY, v text, w int) WITH COMPACT STORAGE",
			"INSERT INTO %[1]s (k, v) VALUES (1, 'x') USING TTL 9999; INSERT INTO %[1]s (k, w) VALUES (2, 2)"},
		{"ks.dense", "(k int, a int, b text, c int, v text, PRIMARY KEY (k, a, b, c)) WITH COMPACT STORAGE",
			"INSERT INTO %[1]s (k, a, b, c, v) VALUES (1, 1, 'b', 1, 'whole'); " +
				"INSERT INTO %[1]s (k, a, v) VALUES (1, 1, 'one'); " +
				"INSERT INTO %[1]s (k, a, b, v) VALUES (1, 1, 'b', 'two') USING TTL 9999"},
		{"ks.densekeys", "(k int, a int, b int, PRIMARY KEY (k, a, b)) WITH COMPACT STORAGE",
			"INSERT INTO %[1]s (k, a, b) VALUES (1, 1, 1); INSERT INTO %[1]s (k, a) VALUES (1, 2)"},
		{"ks.statics", "(k int, c int, s list<int> static, v set<int>, PRIMARY KEY (k, c))",
			"INSERT INTO %[1]s (k, s) VALUES (1, [2, 1]); INSERT INTO %[1]s (k, c, s, v) VALUES (2, 1, [3], {4}); " +
				"INSERT INTO %[1]s (k, c) VALUES (2, 2)"},
		{"ks.counters", "(k int, c int, s counter static, n counter, m counter, PRIMARY KEY (k, c))",
			"UPDATE %[1]s SET s = s + 7 WHERE k = 1; UPDATE %[1]s SET s = s + 1, n = n - 5 WHERE k = 2 AND c = 1; " +
				"UPDATE %[1]s SET n = n + 0, m = m + 9007199254740993 WHERE k = 2 AND c = 2"},
		{"ks.densecounters", "(k int, a int, b int, n counter, PRIMARY KEY (k, a, b)) WITH COMPACT STORAGE",
			"UPDATE %[1]s SET n = n + 7 WHERE k = 1 AND a = 1; UPDATE %[1]s SET n = n + 2 WHERE k = 1 AND a = 1 AND b = 1"},
		{"app.serial", "(id serial PRIMARY KEY, v text NOT NULL, d int DEFAULT 5, at timestamptz, doc jsonb)",
			`INSERT INTO %[1]s (id, v, at, doc) VALUES (7, 'a', '2024-01-02 03:04:05.678901+00', '{"a": [1]}')`},
		{"app.uniq", "(id int PRIMARY KEY, v text UNIQUE, n int CHECK (n > 0))",
			"INSERT INTO %[1]s (id, v, n) VALUES (1, 'a', 1)"},
		{"app.keyless", "(n int, v text)", "INSERT INTO %[1]s (n) VALUES (1); INSERT INTO %[1]s (n) VALUES (1)"},
		{"ks.series", "(k int, at timestamp, v double, PRIMARY KEY (k, at)) WITH series = {}",
			"INSERT INTO %[1]s (k, at, v) VALUES (1, currenttimestamp(), 1.5)"},
		{"ks.log", "(n int, v text) WITH series = {}", "INSERT INTO %[1]s (n, v) VALUES (1, 'a')"},
	} {
		r.reload(c, through...)
	}
}

func TestLoadReadsRowsBeyondTheSample(t *testing.T) {
	r := startReloader(t)
	text := strings.Repeat("x", formats.SampleBytes+1000)
	writes := "INSERT INTO %[1]s (id, v) VALUES (7, '" + text + "'); INSERT INTO %[1]s (id, v) VALUES (9, '" + text + "')"
	r.reload(reloadedTable{"app.long", "(id serial PRIMARY KEY, v text)", writes}, formats.CSV, formats.NDJSON, formats.Parquet)
}

// The row takes more than one request, and its text is twice as long again.
func TestLoadReadsRowsBeyondOneRequest(t *testing.T) {
	testscale.Require(t, testscale.CI)
	r := startReloader(t)
	value := "0x" + strings.Repeat("ab", 6<<20)
	writes := strings.ReplaceAll("UPDATE %[1]s SET a = ? WHERE k = 1; UPDATE %[1]s SET b = ? WHERE k = 1; "+
		"UPDATE %[1]s SET l = [?] WHERE k = 1", "?", value)
	through := []formats.Format{formats.CSV, formats.NDJSON, formats.Parquet}[:testscale.Count(1, 1, 3)]
	r.reload(reloadedTable{"ks.huge", "(k int PRIMARY KEY, a blob, b blob, l list<blob>)", writes}, through...)
}

// These rows are not written by the load's INSERT, but have to act like one.
func TestRowsWithAPartialKeyExpireAndReplace(t *testing.T) {
	r := startReloader(t)
	r.Exec(`CREATE TABLE ks.c (k int, a int, b int, v text, PRIMARY KEY (k, a, b)) WITH COMPACT STORAGE AND default_time_to_live = 999;
		CREATE TABLE ks.s (k int, c int, s set<int> static, PRIMARY KEY (k, c)) WITH default_time_to_live = 999;
		INSERT INTO ks.s (k, s) VALUES (1, {9})`)
	r.load("ks.c", []byte("k,a,b,v\n1,1,,x\n"), formats.CSV, load.Options{})
	r.load("ks.s", []byte("k,c,s\n1,,{1}\n"), formats.CSV, load.Options{})
	for table, want := range map[string]string{"ks.c": `"expires\(v\)":\d{10}`, "ks.s": `"s":\[1\],.*"expires\(s\)":\[\d{10}\]`} {
		if got := r.rows(table, true); len(got) != 1 || !regexp.MustCompile(want).MatchString(got[0]) {
			t.Errorf("%s has %q, want %s", table, got, want)
		}
	}
}

func TestARejectedRowBeyondOneRequestLeavesNothing(t *testing.T) {
	testscale.Require(t, testscale.CI)
	r := startReloader(t)
	r.Exec("CREATE TABLE app.t (k int PRIMARY KEY, a text, b text, n int CHECK (n > 0), z int DEFAULT 7)")
	values := strings.Repeat(strings.Repeat("x", 9<<20)+",", 2)
	for file, want := range map[string]string{"k,a,b,n\n1," + values + "1\n": "default", "k,a,b,n,z\n1," + values + "-1,7\n": "check"} {
		var reason string
		o := load.Options{Hosts: r.Hosts(), Table: "app.t", Input: strings.NewReader(file), Name: "rows.csv"}
		o.Rejected = func(j load.Reject) { reason = j.Reason }
		if _, err := load.Run(t.Context(), o); err != nil || !strings.Contains(reason, want) || len(r.rows("app.t", false)) > 0 {
			t.Errorf("got %v and the reason %.200q, want %s and no row", err, reason, want)
		}
	}
}

func TestLoadSetsCounters(t *testing.T) {
	r := startReloader(t)
	r.Exec("CREATE TABLE ks.t (k int PRIMARY KEY, m counter, n counter); UPDATE ks.t SET m = m + 3, n = n + 5 WHERE k = 1")
	o := load.Options{Hosts: r.Hosts(), Table: "ks.t", Input: strings.NewReader("k,m,n\n1,,7\n"), Rejected: func(load.Reject) {}}
	if sum, err := load.Run(t.Context(), o); err != nil || sum.Rejects != 1 {
		t.Errorf("a null for a counter that has a value: %v, %v", sum, err)
	}
	r.load("ks.t", []byte("k,m,n\n1,,9\n1,,2\n"), formats.CSV, load.Options{SkipNulls: true})
	if got := r.rows("ks.t", false); !slices.Equal(got, []string{`{"k":1,"m":3,"n":2}` + "\n"}) {
		t.Errorf("got %q", got)
	}
}

func TestColumnsNameTheTimesOfAnExport(t *testing.T) {
	r := startReloader(t)
	r.Exec("CREATE TABLE ks.t (k int PRIMARY KEY, v text); CREATE TABLE ks.r (k int PRIMARY KEY, v text); " +
		"INSERT INTO ks.t (k, v) VALUES (1, 'a') USING TIMESTAMP 77")
	columns := strings.Split("k,v,writetime(v),expires(v),writetime(),expires()", ",")
	for format, header := range map[formats.Format]string{formats.CSV: "1", formats.NDJSON: "none", formats.Parquet: "none"} {
		r.Exec("TRUNCATE ks.r")
		o := load.Options{Columns: columns}
		if err := o.Set("header", header); err != nil {
			t.Fatal(err)
		}
		r.load("ks.r", r.unload("ks.t", unload.Options{Format: format, Times: true}), format, o)
		if got, want := r.rows("ks.r", true), r.rows("ks.t", true); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", format, got, want)
		}
	}
}
