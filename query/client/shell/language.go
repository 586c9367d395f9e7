package shell

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
)

// The choice of engine. With the language sql, the user's statements have a connection of their own: see sqlSession.handles.

const (
	languageAuto = "auto"
	languageSQL  = "sql"
)

// Languages are the values of Options.Language.
var Languages = []string{languageAuto, languageSQL}

func checkLanguage(name string) error {
	if slices.Contains(Languages, strings.ToLower(name)) {
		return nil
	}
	return fmt.Errorf("unknown language %q: use auto or sql", name)
}

// languageCommand is \language [auto|sql].
func (s *shell) languageCommand(ctx context.Context, argument string) error {
	if argument != "" {
		if err := s.chooseLanguage(ctx, argument); err != nil {
			return err
		}
	}
	if s.language == languageSQL {
		return s.say("Language is sql: statements are PostgreSQL's, and BEGIN starts a transaction.\n" +
			"UPDATE and DELETE accept any WHERE clause, or none.")
	}
	return s.say("Language is auto: CQL answers what it can, and SQL answers the rest.")
}

// chooseLanguage changes the language, if the server supports it.
func (s *shell) chooseLanguage(ctx context.Context, name string) error {
	if err := checkLanguage(name); err != nil {
		return err
	}
	switch name = strings.ToLower(name); {
	case name == s.language:
	case s.database != "":
		return errors.New(`the language of a database is sql: \c nodedb returns to the keyspaces`)
	case s.sql.transaction != noTransaction:
		return errors.New("cannot change the language in a transaction: first run COMMIT or ROLLBACK")
	case name == languageSQL:
		if err := s.sql.open(ctx); err != nil {
			return err
		}
	}
	s.language = name
	return nil
}

// languageSetBy recognizes SET language = 'name'. The shell runs that as \language, so that it outlasts a reconnect.
func languageSetBy(text string) (name string, ok bool) {
	if !strings.EqualFold(cql.NewSplitter(text).Word(), "SET") {
		return "", false
	}
	m := setLanguageStatement.FindStringSubmatch(comments.ReplaceAllString(text, " "))
	if m == nil {
		return "", false
	}
	return strings.Trim(m[1], `'"$ `), true
}

var (
	setLanguageStatement = regexp.MustCompile(`(?is)^\s*set\s*(?:session\s+)?['"]?language\b['"]?\s*(?:=|to\b)?\s*(.*)`)
	comments             = regexp.MustCompile(`(?s:/\*.*?\*/)|(--|//).*`)
)

// summarize prints the command tag, the engine and the time below a result. Scripts get none unless they set \timing.
func (s *shell) summarize(ctx context.Context, text string, res *wire.Result) {
	engine := strings.ToUpper(printable(string(res.Payload[wire.PayloadEngine])))
	var parts []string
	if tag := res.Payload[wire.PayloadTag]; len(tag) > 0 && (s.interactive || s.timing) {
		parts = append(parts, printable(string(tag)))
	}
	if engine != "" && s.database == "" && reads(text) && (s.interactive || s.timing) {
		parts = append(parts, "Engine: "+engine)
	}
	if s.timing {
		parts = append(parts, "Time: "+formatElapsed(s.elapsed))
	}
	if len(parts) > 0 {
		s.note("%s", strings.Join(parts, "   "))
	}
	if !s.interactive || engine == "SQL" {
		return
	}
	if argument, ok := s.integerAverage(ctx, text, res.Columns); ok {
		advice := fmt.Sprintf("write avg(CAST(%s AS double))", argument)
		if engine != "" {
			advice += `, or run \language sql`
		}
		s.explainToUser("Note: in CQL the average of integers is an integer. To keep the fraction, " + advice + ".")
	}
}

func formatElapsed(d time.Duration) string {
	if d < time.Second {
		return fmt.Sprintf("%.1f ms", d.Seconds()*1000)
	}
	return fmt.Sprintf("%.2f s", d.Seconds())
}

// integerTypes are the types whose average is an integer in CQL.
var integerTypes = []string{"tinyint", "smallint", "int", "bigint", "varint", "counter"}

// integerAverage returns the argument of a selected avg() whose result is an integer. In SQL it never is.
func (s *shell) integerAverage(ctx context.Context, text string, columns []wire.Column) (argument string, ok bool) {
	if len(columns) == 0 {
		return "", false
	}
	parsed, err := cql.Parse(text)
	if err != nil {
		return "", false
	}
	sel, ok := parsed.Statement.(*cql.Select)
	if !ok || !sel.JSON && len(sel.Selectors) != len(columns) {
		return "", false
	}
	for i, selector := range sel.Selectors {
		for _, call := range averagesIn(selector.Expr) {
			var result string
			if call == selector.Expr && !sel.JSON {
				result = columns[i].Type.String()
			} else if column, ok := call.Args[0].(*cql.Column); ok { // as in CAST(avg(n) AS double), which comes too late
				result = s.columnType(ctx, sel.Table, column.Name)
			}
			if slices.Contains(integerTypes, result) {
				return printable(call.Args[0].String()), true
			}
		}
	}
	return "", false
}

// averagesIn returns the calls of avg() in a selector's arithmetic, casts and function arguments.
func averagesIn(e cql.Expr) (calls []*cql.Call) {
	switch e := e.(type) {
	case *cql.Call:
		if e.Name.Name == "avg" && len(e.Args) == 1 {
			return []*cql.Call{e}
		}
		for _, arg := range e.Args {
			calls = append(calls, averagesIn(arg)...)
		}
	case *cql.Binary:
		return append(averagesIn(e.Left), averagesIn(e.Right)...)
	case *cql.Negate:
		return averagesIn(e.Value)
	case *cql.Cast:
		return averagesIn(e.Value)
	}
	return calls
}

// columnType asks the server for the type of a column. It returns "" if that fails.
func (s *shell) columnType(ctx context.Context, table cql.Name, column string) string {
	escape := strings.NewReplacer("'", "''").Replace
	_, rows, err := s.rows(ctx, fmt.Sprintf(
		"SELECT type FROM system_schema.columns WHERE keyspace_name = '%s' AND table_name = '%s' AND column_name = '%s'",
		escape(cmp.Or(table.Keyspace, s.keyspace)), escape(table.Name), escape(column)))
	if err != nil || len(rows) != 1 {
		return ""
	}
	return string(rows[0][0])
}
