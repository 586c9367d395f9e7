package planner

import (
	"errors"
	"regexp"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
)

func errSQLDisabled() error {
	return wire.Errorf(wire.CodeInvalid,
		"SQL is disabled on this node (sql_enabled: false): use the language auto, or enable the setting")
}

// SetLanguage is the body of the plan of SET language = 'sql'.
type SetLanguage struct{ Language dialect.Language }

// maxSetWords is more than a valid SET statement has.
const maxSetWords = 8

// planSetLanguage plans SET language [= | TO] name. words are those after "language".
func (st *Statement) planSetLanguage(words []string) (*plan.Plan, error) {
	if len(words) > 0 && (words[0] == "=" || words[0] == "to") {
		words = words[1:]
	}
	if len(words) != 1 && (len(words) != 2 || words[1] != ";") {
		return nil, wire.Errorf(wire.CodeSyntax, "expected SET language = 'sql' or SET language = 'auto'")
	}
	language, err := dialect.ParseLanguage(words[0])
	if err != nil {
		return nil, err
	}
	if language == dialect.SQL && st.SQLDisabled {
		return nil, errSQLDisabled()
	}
	return &plan.Plan{
		Body: SetLanguage{language}, Kind: "SET", Catalog: st.Catalog, Session: st.Keyspace, Qualified: true, Text: st.Text,
	}, nil
}

// namesCQLType finds a type that PostgreSQL lacks. SQL's planner accepts it unchecked, also if it is malformed.
var namesCQLType = regexp.MustCompile(`(?i)\b(list|set|map|tuple|vector|frozen)\s*<`)

// adviseSQL adds to CQL's syntax error how to run the statement, if it is valid SQL. A query needs no advice, because
// SQL has been tried already.
func (st *Statement) adviseSQL(err error) error {
	refusal, ok := errors.AsType[*wire.Error](err)
	if !ok || refusal.Code != wire.CodeSyntax {
		return err
	}
	advised, text := *refusal, st.Text
	if command, _ := syntax.ParseCommand(text); command != nil {
		advised.Message += " (this is SQL that requires a session: run it in nodedb shell"
		if !command.ControlsTransaction() {
			advised.Message += " after SET language = 'sql'"
		}
		advised.Message += ", or on the PostgreSQL port)"
		return &advised
	}
	if st.has(dialect.SQLFallback) || !syntax.IsWrite(text) && (!syntax.IsDDL(text) || namesCQLType.MatchString(text)) {
		return err
	}
	defer st.Memory.ReleaseTo(st.Memory.Used())
	// To parse is not enough: a string that lacks its quotes is a column to SQL's parser.
	if _, refused := st.withLanguageSQL().planForDriver(); refused != nil {
		return err
	}
	if st.lacksWhere() {
		advised.Message += everyRowAdvice
		return &advised
	}
	advised.Message += " (this is SQL: first run SET language = 'sql', or use nodedb shell)"
	return &advised
}

const everyRowAdvice = " (without WHERE it would change every row, which only SQL allows: SET language = 'sql')"

// withLanguageSQL returns the statement as a driver with the language sql would send it.
func (st *Statement) withLanguageSQL() *Statement {
	asSQL := *st
	asSQL.Client = dialect.Client{Language: dialect.SQL}
	return &asSQL
}

// lacksWhere reports whether a statement is an UPDATE or DELETE of all rows. Its author has more likely forgotten the
// clause than chosen the wrong language.
func (st *Statement) lacksWhere() bool {
	parsed, _, _ := parse(st.Memory, st.Text, syntax.Parse) // either error leaves no tree
	return parsed != nil && parsed.Write != nil && parsed.Write.Kind != "INSERT" && parsed.Write.Where == nil
}
