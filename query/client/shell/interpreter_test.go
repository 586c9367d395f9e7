package shell

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes/types"
)

// inFolder changes to a new directory with files.
func inFolder(t *testing.T, files map[string]string) {
	t.Helper()
	t.Chdir(t.TempDir())
	for name, text := range files {
		if err := cmp.Or(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

// scriptFake knows the writes A and B, and the queries NONE, ONE and TWO, which are named after their numbers of rows.
func scriptFake(t *testing.T) *fake {
	f, cs := newFake(t), columns("k", types.IntType, "v", types.VarcharType)
	f.void("A")
	f.void("B")
	f.rows("NONE", cs)
	f.rows("ONE", cs, []any{"1", nil})
	f.pages("TWO", cs, [][]any{{"1", "a"}}, [][]any{{"2", "b"}})
	return f
}

// statementsOf returns the requests that a fake has got, without the shell's own.
func statementsOf(f *fake) string {
	own := func(text string) bool { return strings.Contains(text, "FROM system") }
	return strings.Join(slices.DeleteFunc(slices.Clone(f.asked), own), " ")
}

var nestedFiles = map[string]string{"d/outer": "A;\n\\ir 'in ner'\nB;", "d/in ner": "BAD; B;"}

func TestScriptCommands(t *testing.T) {
	inFolder(t, nestedFiles)
	for _, c := range []struct{ script, sent, stdout, failure string }{
		{`\i d//outer; A`, "A BAD", "", "d/in ner:1"},
		{`BAD; A`, "BAD", "", "--continue-on-error"},
		{`\set ON_ERROR_STOP off; \i d//outer; A`, "A BAD B B A", "", "d/in ner:1"},
		{"\\set ON_ERROR_STOP\r\n\\i d/outer\r\nA", "A BAD", "", "d/outer:2: stopped"},
		{"\\set ON_ERROR_STOP 1 -- why\nSOURCE 'd/outer'; A", "A BAD", "", "line 2: stopped"},
		{`\set ON_ERROR_STOP on; \i missing; A`, "", "", "stopped"},
		{`\set ON_ERROR_STOP off; \unset ON_ERROR_STOP; BAD; A`, "BAD", "", "BAD"},
		{`\set ON_ERROR_STOP off; BAD; A`, "BAD A", "", "BAD"},
		{`\set ON_ERROR_STOP maybe`, "", "", "use on or off"},
		{`\set on_error_stop on`, "", "", "upper case"},
		{"\\set AUTOCOMMIT off\nA;", "", "", "BEGIN"},
		{"\\set now `date`", "", "", "backquotes"},
		{"\\set ON_ERROR_STOP off\n\\if false\nA;\n\\endif", "", "", "branches"},
		{`\i d/in ner`, "", "", `usage: \i FILE`},
		{`\set u s3://b ';\t'; \echo -- :u :'u' ':u' :x; A`, "", "-- s3://b;\t 's3://b;\t' :u :x; A\n", ""},
		{"\\set ON_ERROR_STOP off\n\\echo it's\nA", "A", "", "not closed"},
		{"A -- \\g\n\\g\nB;\n\\g", "A B B", "", ""},
		{`A;\G`, "A", "", "in place of the semicolon"},
		{`\set a 1 \set b '2 \\' \echo :a \echo :b \\ A`, "A", "1\n2 \\\n", ""},
		{`ONE \gset \echo :k`, "ONE", "1\n", ""},
		{`\set ON_ERROR_STOP t; BAD; A`, "BAD", "", "stopped"},
		{"\\restrict k\nA;\n\\unrestrict k\n\\echo a", "A", "a\n", ""},
		{"\\restrict k\n\\unrestrict j\n\\echo a", "", "", "restricted"},
		{`\g`, "", "", "no statement"},
		{`\set q '\\g'; :q;`, "", "", "cannot run itself"},
		{`A \watch 0 c=3`, "A A A", "", ""},
		{`BAD \watch 0`, "BAD", "", "BAD"},
		{`A \watch -1`, "", "", "invalid interval"},
		{`\set p_v old; ONE \gset p_; \echo :p_k :p_v`, "ONE", "1 :p_v\n", ""},
		{`\set ON_ERROR_STOP off; TWO \gset; \echo :k`, "TWO TWO", ":k\n", "returned more"},
		{`NONE \gset`, "NONE", "", "returned none"},
		{`\o missing/file; A`, "", "", "missing/file"},
		{`\o two words; A`, "", "", "usage"},
		{`\o |less`, "", "", "only to files"},
		{`\e`, "", "", "interactive"},
	} {
		f := scriptFake(t)
		code, stdout, stderr := run(t, f, Options{Execute: c.script})
		if statementsOf(f) != c.sent || stdout != c.stdout || !strings.Contains(stderr, c.failure) ||
			(code == ExitFailed) != (c.failure != "") {
			t.Errorf("%s: exit %d, sent %q, stdout %q, stderr %q", c.script, code, statementsOf(f), stdout, stderr)
		}
	}
}

func TestAnErrorEndsAllScriptsButNoInteractiveShell(t *testing.T) {
	inFolder(t, nestedFiles)
	f := scriptFake(t)
	code, _, _ := run(t, f, Options{Scripts: []Script{{File: "d/outer"}, {Text: "B"}}})
	if got := statementsOf(f); code != ExitFailed || got != "A BAD" {
		t.Errorf("exit %d after %s", code, got)
	}
	f = scriptFake(t)
	interact(t, f, &typist{inputs: []any{`\i d/outer; B;`, "A;"}}, Options{})
	if got := statementsOf(f); got != "A BAD A" {
		t.Errorf("sent %s", got)
	}
}

func TestOutputFileGetsOnlyResultsWithoutPauses(t *testing.T) {
	inFolder(t, map[string]string{"out": "old"})
	y := &typist{inputs: []any{"PAGING 1", `\o out`, "TWO;", `\echo hello`, `\h use`, `\o`, "ONE;"}}
	_, stdout, _ := interact(t, scriptFake(t), y, Options{Format: "csv"})
	if got, err := os.ReadFile("out"); err != nil || string(got) != "k,v\r\n1,a\r\n2,b\r\n" {
		t.Errorf("the file has %q: %v", got, err)
	}
	if !strings.HasPrefix(stdout, "hello\n\nUSE") || !strings.HasSuffix(stdout, "k,v\r\n1,\r\n") {
		t.Errorf("stdout %q", stdout)
	}
}

func TestOutputToTheFileOfStdoutDoesNotTruncateIt(t *testing.T) {
	inFolder(t, map[string]string{"log": "old\n"})
	log, err := os.OpenFile("log", os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func(old *os.File) { os.Stdout, _ = old, log.Close() }(os.Stdout)
	os.Stdout = log
	_, stdout, _ := run(t, scriptFake(t), Options{Execute: `\o log; ONE`, Format: "csv"})
	if got, err := os.ReadFile("log"); string(got) != "old\n" || stdout != "k,v\r\n1,\r\n" {
		t.Errorf("stdout has %q, and the file %q: %v", stdout, got, err)
	}
}

func TestWatchRunsUntilItIsCancelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, f := newShell(Options{}), scriptFake(t)
		s.conn, s.input.buffer.text = f, "A"
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := s.input.buffer.watch(ctx, nil); err != nil || statementsOf(f) != "A A A" {
			t.Errorf("sent %s: %v", statementsOf(f), err)
		}
	})
}

func TestEditRunsOnlyWhatIsSavedAndComplete(t *testing.T) {
	const replace = `f() { text=$(tr A B <"$1"); echo "$text" >"$1"; }; f`
	for _, c := range []struct{ editor, input, sent string }{
		{replace, `A; \e`, "A B"},
		{replace, "A\n\\e", ""},
		{"echo ';' >>", "A\n\\e", "A"},
		{"true", `A; \e`, "A"},
		{"false >>", `A; \e`, "A"},
	} {
		t.Setenv("VISUAL", c.editor)
		f := scriptFake(t)
		if _, _, stderr := interact(t, f, &typist{inputs: []any{c.input}}, Options{}); statementsOf(f) != c.sent {
			t.Errorf("%q with %s: sent %q: %s", c.input, c.editor, statementsOf(f), stderr)
		}
	}
}

func TestSubstitution(t *testing.T) {
	v := variables{"n": "-1", "s": `'";\ :n`, "int": "x"}
	for statement, want := range map[string]string{ // "" means unchanged
		`k = :n AND v = :'s' AND :"s"`:       `k = -1 AND v = '''";\ :n' AND "'"";\ :n"`,
		`{:'n': :n, 'a': f(:n)} LIMIT :n`:    `{'-1': -1, 'a': f(-1)} LIMIT -1`,
		`[:n, CASE WHEN :n THEN a[1: :n]]`:   `[-1, CASE WHEN -1 THEN a[1: -1]]`,
		`1-:n, E:'n', :'n'::int, t_:int`:     `1- -1, E '-1', '-1'::int, t_x`,
		`(v = 'a' :int)`:                     `(v = 'a' x)`,
		`:unset, :'unset', :N, :nn, : 'n'`:   "",
		`1::int, f(a:=n), a[1:n], a[i :n]`:   "",
		`{'a':'s', 1 :'s', b:n, "c":"s"}`:    "",
		`{(1):'s', {}:'s'}, f('a':'s')`:      "",
		`':n' ":n" $$:n$$ $a$:n$a$ E'\':n'`:  "",
		"/* /* */ :n */ 1 -- :n\n // :n\n 2": "",
	} {
		if got := v.substitute(statement); got != cmp.Or(want, statement) {
			t.Errorf("%s became %s", statement, got)
		}
	}
}

func TestCompletionOfFilesVariablesAndShow(t *testing.T) {
	inFolder(t, nestedFiles)
	s := newShell(Options{Variables: map[string]string{"who": "x"}})
	for typed, want := range map[string]string{
		`\i `: "d/", `\o d/o`: "d/outer", `source 'd/o`: "d/outer", `\set ON`: onErrorStop, `\unset w`: "who",
		`\set ON_ERROR_STOP of`: "off", `SELECT :'w`: "who'", `\wa`: `\watch`, "SHOW TA": "TABLES", `\h VAR`: "VARIABLES",
	} {
		if got, _ := s.words.completion(&catalog{}, typed, ""); !slices.Equal(got, []string{want}) {
			t.Errorf("%s is completed to %q", typed, got)
		}
	}
}
