package query

import (
	"crypto/sha256"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Language is a session's choice of the engine that answers its SELECTs. The engines differ in meaning: the average of
// integers, for example, is an integer in CQL and a double in SQL. See docs/concepts/cql-or-sql.md.
type Language uint8

// The languages.
const (
	LanguageAuto Language = iota // CQL answers what it can, and SQL the rest
	LanguageSQL                  // SQL answers, except for the clauses that only CQL has (see cqlOnlyClause)
)

// String returns the name that ParseLanguage accepts.
func (l Language) String() string {
	if l == LanguageSQL {
		return "sql"
	}
	return "auto"
}

// ParseLanguage returns the language with a name, in any case.
func ParseLanguage(name string) (Language, error) {
	for _, l := range []Language{LanguageAuto, LanguageSQL} {
		if strings.EqualFold(name, l.String()) {
			return l, nil
		}
	}
	return 0, wire.Errorf(wire.CodeInvalid, "unknown language %.40q: use auto or sql", name)
}

// EngineOf names the engine that produced a result: "cql" or "sql".
func EngineOf(r *Result) string {
	if r.SQL {
		return "sql"
	}
	return "cql"
}

func errSQLDisabled() error {
	return wire.Errorf(wire.CodeInvalid,
		"SQL is disabled on this node (sql_enabled: false): use the language auto, or enable the setting")
}

// planIn plans a statement in a language.
func (e *Engine) planIn(m *budget.Meter, in *settings.Session, language Language, text, keyspace string) (*plan.Plan, error) {
	if language == LanguageSQL {
		if e.sql == nil {
			return nil, errSQLDisabled()
		}
		if slices.Contains(syntax.Words(text, 1), "select") {
			return metered(m, text, func() (*plan.Plan, error) { return e.planSelect(m, in, text, keyspace, nil) })
		}
		if syntax.IsWrite(text) {
			return metered(m, text, writePlanner{Engine: e, m: m, in: in, text: text, keyspace: keyspace}.plan)
		}
	}
	p, err := e.planDDL(m, in, language == LanguageSQL, text, keyspace, func() (*plan.Plan, error) {
		return e.plan(m, in, text, keyspace)
	})
	if err != nil {
		if words := syntax.Words(text, maxSetWords); len(words) > 1 && words[0] == "set" && words[1] == "language" {
			return e.planSetLanguage(words[2:], text, keyspace)
		}
		if e.sql != nil && m.Err() == nil {
			return nil, e.adviseSQL(m, in, language, text, keyspace, err)
		}
	}
	return p, err
}

// namesCQLType finds a type that PostgreSQL lacks. SQL's planner accepts it unchecked, also if it is malformed.
var namesCQLType = regexp.MustCompile(`(?i)\b(list|set|map|tuple|vector|frozen)\s*<`)

// adviseSQL adds to CQL's syntax error how to run the statement, if it is valid SQL. A query needs no advice, because
// SQL has been tried already.
func (e *Engine) adviseSQL(m *budget.Meter, in *settings.Session, language Language, text, keyspace string, err error) error {
	refusal, ok := errors.AsType[*wire.Error](err)
	if !ok || refusal.Code != wire.CodeSyntax {
		return err
	}
	advised := *refusal
	if command, _ := syntax.ParseCommand(text); command != nil {
		advised.Message += " (this is SQL that requires a session: run it in nodedb shell after SET language = 'sql', " +
			"or on the PostgreSQL port)"
		return &advised
	}
	if language == LanguageSQL || !syntax.IsWrite(text) && (!syntax.IsDDL(text) || namesCQLType.MatchString(text)) {
		return err
	}
	defer m.ReleaseTo(m.Used())
	// To parse is not enough: a string that lacks its quotes is a column to SQL's parser.
	if _, refused := e.planIn(m, in, LanguageSQL, text, keyspace); refused != nil {
		return err
	}
	if lacksWhere(text) {
		advised.Message += " (without WHERE it would change every row, which only SQL allows: SET language = 'sql')"
		return &advised
	}
	advised.Message += ` (this is SQL: first run SET language = 'sql', or send "language": "sql" over HTTP)`
	return &advised
}

// lacksWhere reports whether a statement is an UPDATE or DELETE of all rows. Its author has more likely forgotten the
// clause than chosen the wrong language.
func lacksWhere(text string) bool {
	parsed, bad := syntax.Parse(text)
	return bad == nil && parsed.Write != nil && parsed.Write.Kind != "INSERT" && parsed.Write.Where == nil
}

// planSelect plans a SELECT as SQL. If SQL refuses it and it has a clause that only CQL has, CQL answers instead,
// unless the statement aggregates: CQL's aggregates have the meaning that the session chose to avoid.
func (e *Engine) planSelect(m *budget.Meter, in *settings.Session, text, keyspace string, hints []*types.Type) (*plan.Plan, error) {
	mark := m.Used()
	var refusal error
	if parsed, bad := syntax.Parse(text); bad != nil {
		refusal = wire.From(wire.CodeSyntax, bad)
	} else {
		p, err := sql.Prepare(text, parsed, e.schemaIn(m, in), keyspace, hints)
		if err == nil || m.Err() != nil {
			return p, err
		}
		refusal = err
	}
	m.ReleaseTo(mark)
	text = syntax.NameMarkers(text)
	clause := cqlOnlyClause(m, text)
	m.ReleaseTo(mark)
	p, err := e.planCQL(m, in, text, keyspace)
	switch {
	case err != nil && clause != "":
		return nil, err
	case err != nil:
		return nil, refusal
	case clause == "":
		if w, ok := errors.AsType[*wire.Error](refusal); ok {
			advised := wire.Errorf(w.Code, "%s (CQL accepts this statement: set the language to auto to run it)", w.Message)
			return nil, w.Attach(advised.WithState(w.State))
		}
		return nil, refusal
	}
	if sel, ok := p.Body.(*plan.Select); ok && plan.HasAggregates(sel.Aggregates) {
		return nil, wire.Errorf(wire.CodeInvalid, "only CQL has %s, and its aggregates differ from SQL's: "+
			"remove the clause, or set the language to auto", clause)
	}
	return p, nil
}

// cqlOnlyClause names a clause of a SELECT that SQL does not have, or returns "".
func cqlOnlyClause(m *budget.Meter, text string) string {
	parsed, err := cql.ParseLimited(text, cql.Limits{Memory: m})
	if err != nil {
		return ""
	}
	switch sel, ok := parsed.Statement.(*cql.Select); {
	case !ok:
		return ""
	case sel.JSON:
		return "SELECT JSON"
	case sel.PerPartitionLimit != nil:
		return "PER PARTITION LIMIT"
	case slices.ContainsFunc(sel.OrderBy, func(o cql.Ordering) bool { return o.ANN != nil }):
		return "ORDER BY … ANN OF"
	}
	return ""
}

// setLanguage is the body of the plan of SET language = 'sql'.
type setLanguage struct{ language Language }

// maxSetWords is more than a valid SET statement has.
const maxSetWords = 8

// planSetLanguage plans SET language [= | TO] name. words are those after "language".
func (e *Engine) planSetLanguage(words []string, text, keyspace string) (*plan.Plan, error) {
	if len(words) > 0 && (words[0] == "=" || words[0] == "to") {
		words = words[1:]
	}
	if len(words) != 1 && (len(words) != 2 || words[1] != ";") {
		return nil, wire.Errorf(wire.CodeSyntax, "expected SET language = 'sql' or SET language = 'auto'")
	}
	language, err := ParseLanguage(words[0])
	if err != nil {
		return nil, err
	}
	if language == LanguageSQL && e.sql == nil {
		return nil, errSQLDisabled()
	}
	return &plan.Plan{
		Body: setLanguage{language}, Kind: "SET", Catalog: e.exec.Catalog(), Session: keyspace, Qualified: true, Text: text,
	}, nil
}

// run changes the session. The warning is for users of drivers, which send each statement on any connection of a pool.
func (b setLanguage) run(s *Session) *Result {
	s.Language = b.language
	return &Result{Kind: ResultVoid, SetLanguage: true, Warnings: []string{
		"SET language applies only to this connection. With a connection pool or over HTTP, " +
			"put a SELECT in parentheses to run it as SQL",
	}}
}

// preparedLanguage is the language in which a prepared statement is planned again after a schema change. What CQL
// answers means the same in both languages, so sessions of both share it.
func preparedLanguage(s *Session, p *plan.Plan) Language {
	switch p.Body.(type) {
	case *sql.Statement, plan.Definition:
		return s.Language
	}
	return LanguageAuto
}

// idIn returns a statement's id in a language. The same text must not have one id for two meanings, and a different
// hash function keeps any text of one language from producing an id of the other.
func idIn(language Language, keyspace, text string) [16]byte {
	if language == LanguageAuto {
		return statementID(keyspace, text)
	}
	sum := sha256.Sum256([]byte(keyspace + "\x00" + text))
	return [16]byte(sum[:16])
}
