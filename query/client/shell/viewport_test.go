package shell

import (
	"context"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// TestWideResults runs on a terminal of 80 by 24, where four vertical rows of two columns fit.
func TestWideResults(t *testing.T) {
	narrow, fits, wide := []any{"1", "a"}, []any{"1", strings.Repeat("w", 74)}, []any{"1", strings.Repeat("w", 75)}
	many := [][]any{wide, wide, wide, wide, wide, wide, wide, wide, wide}
	for _, c := range []struct {
		name, setting   string
		pages           [][][]any
		answers         []bool
		vertical, asked int
		ending          string
	}{
		{"a table that just fits", "", [][][]any{{fits}}, nil, 0, 0, "(1 rows)\n"},
		{"one character more", "", [][][]any{{wide}}, nil, 1, 0, "(1 rows)\n"},
		{"switched off", `\x off`, [][][]any{{wide}}, nil, 0, 0, "(1 rows)\n"},
		{"another format", `\format csv`, [][][]any{{wide}}, nil, 0, 0, "w\r\n"},
		{"a later page is wide", "PAGING 1", [][][]any{{narrow}, {wide}}, []bool{true}, 1, 1, "(2 rows)\n"},
		{"a pause after each screenful", "", [][][]any{many}, []bool{true, true}, 9, 2, "(9 rows)\n"},
		{"q stops", "PAGING 9", [][][]any{many, many}, []bool{false}, 4, 1, "w\n"},
		{"paging off", "PAGING OFF", [][][]any{many}, nil, 9, 0, "(9 rows)\n"},
	} {
		f := newFake(t)
		f.pages("SELECT", columns("k", types.IntType, "v", types.VarcharType), c.pages...)
		y := &typist{inputs: []any{c.setting, "SELECT"}, answers: c.answers}
		_, stdout, _ := interact(t, f, y, Options{})
		if strings.Count(stdout, "@ Row") != c.vertical || y.asked != c.asked || !strings.HasSuffix(stdout, c.ending) {
			t.Errorf("%s: %d pauses in\n%s", c.name, y.asked, stdout)
		}
	}
}

// engineFake answers an average of integers. With an engine it is a current nodedb; without, an older one or Cassandra.
func engineFake(t *testing.T, engine string) *fake {
	f := newFake(t)
	for text, of := range map[string]*types.Type{"SELECT avg(n) AS a FROM t": types.IntType, "SELECT avg(d) FROM t": types.DoubleType} {
		f.answers[text] = func(*wire.Params) (*wire.Result, error) {
			res := result(t, columns("a", of), nil, []any{"12"})
			if engine != "" {
				res.Payload = map[string][]byte{wire.PayloadEngine: []byte(engine)}
			}
			return res, nil
		}
	}
	for _, name := range Languages {
		if f.void("SET language = '" + name + "'"); engine == "" {
			f.fails("SET language = '"+name+"'", wire.Errorf(wire.CodeSyntax, "no viable alternative at input 'SET'"))
		}
	}
	return f
}

func TestSummary(t *testing.T) {
	for _, c := range []struct{ engine, input, want, not string }{
		{"cql", "SELECT avg(n) AS a FROM t", "Engine: CQL   Time: ", "SQL"},
		{"cql", "SELECT avg(n) AS a FROM t", `avg(CAST(n AS double)), or run \language sql`, "SQL"},
		{"sql", "\\timing off\nSELECT avg(d) FROM t", "Engine: SQL\n", "Note"},
		{"", "SELECT avg(n) AS a FROM t", "avg(CAST(n AS double)).", "Engine"},
		{"", `\language sql`, "does not support the language sql", "Language is sql"},
	} {
		_, _, stderr := interact(t, engineFake(t, c.engine), &typist{inputs: []any{c.input}}, Options{})
		if !strings.Contains(stderr, c.want) || strings.Contains(stderr, c.not) {
			t.Errorf("%s, %s: %s", c.engine, c.input, stderr)
		}
	}
}

func TestScriptsGetNoSummaryAndNoFitting(t *testing.T) {
	f := engineFake(t, "cql")
	f.rows("SELECT", columns("k", types.IntType, "v", types.VarcharType), []any{"1", strings.Repeat("w", 200)})
	o := Options{Execute: "SELECT avg(n) AS a FROM t; SELECT", StdinTerminal: true, StdoutTerminal: true, StderrTerminal: true}
	if _, stdout, stderr := run(t, f, o); stderr != "" || strings.Contains(stdout, "@ Row") {
		t.Errorf("stdout %q, stderr %q", stdout, stderr)
	}
}

// TestLanguageOutlastsAReconnect: after a reconnect the query runs as SQL or fails. It never silently runs as CQL.
func TestLanguageOutlastsAReconnect(t *testing.T) {
	const query = "SELECT avg(d) FROM t"
	for engine, want := range map[string]string{
		"sql": "SET language = 'sql'; " + query, "": "peers_v2; SET language = 'sql'",
	} {
		first, second := engineFake(t, "sql"), engineFake(t, engine)
		first.answers[query] = func(*wire.Params) (*wire.Result, error) {
			close(first.done)
			first.down = true
			return nil, context.DeadlineExceeded
		}
		s := newShell(Options{Execute: "SET /* a comment */ language TO 'SQL'; " + query})
		s.dial = func(context.Context, string, bool) (session, error) {
			if first.down {
				return second, nil
			}
			return first, nil
		}
		code := s.run(t.Context())
		if asked := strings.Join(second.asked, "; "); !strings.HasSuffix(asked, want) || (code == ExitDone) != (engine != "") {
			t.Errorf("exit %d, the second node was asked %s", code, asked)
		}
	}
}

func TestAWarningOnALaterPageIsShownOnce(t *testing.T) {
	f := newFake(t)
	one := [][]any{{"1"}}
	f.pages("SELECT", columns("k", types.IntType), one, one, one)
	pages := f.answers["SELECT"]
	f.answers["SELECT"] = func(p *wire.Params) (*wire.Result, error) {
		res, err := pages(p)
		if p.PageState != nil {
			res.Warnings = []string{"Read 1001 tombstones"}
		}
		return res, err
	}
	if _, _, stderr := run(t, f, Options{Execute: "SELECT"}); stderr != "Warning: Read 1001 tombstones\n" {
		t.Errorf("stderr %q", stderr)
	}
}

func TestIntegerAverageInsideASelector(t *testing.T) {
	const lookup = "SELECT type FROM system_schema.columns WHERE keyspace_name = 'k' AND table_name = 't' AND column_name = 'n'"
	for _, selector := range []string{"CAST(avg(n) AS double)", "-avg(n) * 1.0", "JSON avg(n), max(n)", "f(avg(n))"} {
		for of, noted := range map[string]bool{"bigint": true, "double": false} {
			f, query := newFake(t), "SELECT "+selector+" FROM k.t"
			f.rows(query, columns("a", types.DoubleType), []any{"12"})
			f.rows(lookup, columns("type", types.VarcharType), []any{of})
			_, _, stderr := interact(t, f, &typist{inputs: []any{query}}, Options{})
			if strings.Contains(stderr, "avg(CAST(n AS double))") != noted {
				t.Errorf("%s of %s: %s", selector, of, stderr)
			}
		}
	}
}
