package pgwire

import (
	"cmp"
	"errors"
	"regexp"

	"github.com/nodedb/nodedb/query/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
)

// statesByCode has the SQLSTATEs of CQL's error codes. The others, of unavailable or slow replicas, are 58000.
var statesByCode = map[wire.ErrorCode]string{
	wire.CodeSyntax: sqlstate.SyntaxError, wire.CodeInvalid: sqlstate.SyntaxOrAccessRule,
	wire.CodeConfig: sqlstate.SyntaxOrAccessRule, wire.CodeUnauthorized: sqlstate.InsufficientPrivilege,
	wire.CodeAlreadyExists: sqlstate.DuplicateTable, wire.CodeOverloaded: "53000", wire.CodeFunctionFailure: "38000",
	wire.CodeWriteTimeout: "40003", wire.CodeCASUnknown: "40003", wire.CodeServer: sqlstate.InternalError,
	wire.CodeCredentials: sqlstate.InvalidPassword, wire.CodeProtocol: sqlstate.ProtocolViolation,
}

// stateOf returns the SQLSTATE of an error.
func stateOf(err error) string {
	if state := sqlstate.Of(err); state != "" {
		return state
	}
	e, ok := errors.AsType[*wire.Error](err)
	switch {
	case !ok:
		return sqlstate.DataException
	case e.Code == wire.CodeAlreadyExists && e.Table == "":
		return sqlstate.DuplicateSchema
	case e.Code == wire.CodeInvalid || e.Code == wire.CodeConfig:
		message := lineAndColumn.ReplaceAllString(e.Message, "")
		for _, m := range statesByMessage {
			if m.begins.MatchString(message) {
				return m.state
			}
		}
	}
	return cmp.Or(statesByCode[e.Code], "58000")
}

type messageState struct {
	state  string
	begins *regexp.Regexp
}

func beginning(state, pattern string) messageState {
	return messageState{state, regexp.MustCompile(`^(?is:` + pattern + `)`)}
}

// statesByMessage tells CQL's invalid requests apart. They share one code, and their messages are stable, because they
// are Cassandra's. The first match counts. The transcripts in testdata test them.
var statesByMessage = []messageState{
	beginning(sqlstate.UndefinedColumn, `Undefined column name`),
	beginning(sqlstate.UndefinedTable, `table \S+ does not exist|No keyspace has been specified`),
}
