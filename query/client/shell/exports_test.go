package shell

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/load"
	"github.com/nodedb/nodedb/query/client/unload"
	files "github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

func TestScriptEndsWhenOutputFails(t *testing.T) {
	f := newFake(t)
	f.void("DROP TABLE t")
	reader, writer := io.Pipe()
	_ = reader.Close()
	s := newShell(Options{Execute: "SHOW VERSION;\nDROP TABLE t", Stdout: writer})
	s.dial = func(context.Context, string, bool) (session, error) { return f, nil }
	if code := s.run(t.Context()); code != ExitFailed || slices.Contains(f.asked, "DROP TABLE t") {
		t.Errorf("exit %d after %q", code, f.asked)
	}
}

func TestSchemaChangeWithoutColumnIDsIsReported(t *testing.T) {
	for _, script := range []string{"SELECT * FROM ks.t", "COPY ks.t TO STDOUT"} {
		for step := range 2 {
			f, version, one := newFake(t), 0, columns("v", types.VarcharType)
			f.pages("SELECT * FROM ks.t", one, [][]any{{"a"}}, [][]any{{"b"}})
			f.answers["SELECT schema_version FROM system.local"] = func(*wire.Params) (*wire.Result, error) {
				version += step
				return result(t, one, nil, []any{fmt.Sprint(version)}), nil
			}
			code, _, stderr := run(t, f, Options{Execute: script})
			if code != ExitDone || strings.Count(stderr, "schema changed") != step {
				t.Errorf("%s, %d changes: exit %d, %q", script, step, code, stderr)
			}
		}
	}
}

func TestTimestampsKeepTheRowsLifetime(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec(`CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
		CREATE TABLE ks.t (k int, n int, s int STATIC, v text, l list<int>, PRIMARY KEY (k, n));
		INSERT INTO ks.t (k, n) VALUES (1, 1) USING TIMESTAMP 10;
		UPDATE ks.t USING TTL 5000 SET v = 'x', l = [1] WHERE k = 1 AND n = 1;
		INSERT INTO ks.t (k, n) VALUES (1, 2) USING TIMESTAMP 20 AND TTL 5000;
		UPDATE ks.t SET v = 'x' WHERE k = 1 AND n = 3;
		UPDATE ks.t SET s = 1 WHERE k = 2;
		CREATE TABLE ks.keys (k int PRIMARY KEY);
		INSERT INTO ks.keys (k) VALUES (1) USING TIMESTAMP 30 AND TTL 5000;
		CREATE TABLE ks.rules (k int PRIMARY KEY, v int NOT NULL, d int DEFAULT 1);
		INSERT INTO ks.rules (k, v, d) VALUES (1, 1, 1) USING TIMESTAMP 40;
		UPDATE ks.rules USING TIMESTAMP 41 AND TTL 5000 SET v = 2, d = 2 WHERE k = 1`)
	unloaded := func(table string, format files.Format) string {
		o := unload.Options{Keyspace: "ks", Table: table, Format: format, Times: true, Parallel: 1}
		o.To.Hosts = db.Hosts()
		var out strings.Builder
		if summary, err := unload.Run(t.Context(), o, &out); err != nil || summary.Note != "" {
			t.Fatalf("%+v, %v", summary, err)
		}
		return out.String()
	}
	reload := func(table string, format files.Format, file string) string {
		db.Exec("TRUNCATE ks." + table)
		o := load.Options{Hosts: db.Hosts(), Table: "ks." + table, Name: "t." + string(format),
			Input: strings.NewReader(file), Rejected: func(r load.Reject) { t.Errorf("%+v", r) }}
		if _, err := load.Run(t.Context(), o); err != nil {
			t.Fatal(err)
		}
		return unloaded(table, files.CSV)
	}
	for table, marker := range map[string]string{"t": ",10,0", "keys": "1,30,", "rules": ",40,0"} {
		want := unloaded(table, files.CSV)
		for _, format := range []files.Format{files.CSV, files.NDJSON, files.Parquet} {
			if got := reload(table, format, unloaded(table, format)); got != want || !strings.Contains(got, marker) {
				t.Errorf("%s: got\n%swant, with %s\n%s", format, got, marker, want)
			}
		}
	}
	for format, older := range map[files.Format]string{
		files.CSV:    "k,n,v,writetime(v),expires(v)\n1,1,x,7,\n",
		files.NDJSON: `{"k": 1, "n": 1, "v": "x", "writetime(v)": 7, "expires(v)": null}`,
	} {
		if got := reload("t", format, older); !strings.Contains(got, "x,7,,7,0") {
			t.Errorf("%s without the row's times: %s", format, got)
		}
	}
}
