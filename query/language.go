package query

import (
	"crypto/sha256"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql"
)

// Language is a session's choice of the engine that reads its statements first.
type Language = dialect.Language

// The languages.
const (
	LanguageAuto = dialect.Auto
	LanguageSQL  = dialect.SQL
)

// EngineOf names the engine that produced a result: "cql" or "sql".
func EngineOf(r *Result) string {
	if r.SQL {
		return "sql"
	}
	return "cql"
}

// clientOf returns the client of a session that has no SQL connection.
func clientOf(s *Session) dialect.Client {
	if s.Direct {
		return dialect.Client{Interface: dialect.Direct, Language: s.Language}
	}
	return dialect.Client{Language: s.Language}
}

// setLanguage changes the session. The warning is for drivers, which send each statement on any connection of a pool.
func setLanguage(s *Session, language Language) *Result {
	s.Language = language
	return &Result{Kind: ResultVoid, SetLanguage: true, Warnings: []string{
		"SET language applies only to this connection. With a connection pool or over HTTP, " +
			"put a SELECT in parentheses to run it as SQL",
	}}
}

// preparedLanguage is the language in which a prepared statement is planned again after a schema change. What CQL
// answers means the same in both languages, so sessions of both share it.
func preparedLanguage(plannedIn Language, p *plan.Plan) Language {
	switch p.Body.(type) {
	case *sql.Statement, plan.Definition:
		return plannedIn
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
