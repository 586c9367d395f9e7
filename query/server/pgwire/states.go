package pgwire

import (
	"cmp"
	"errors"
	"regexp"
	"strings"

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
	case e.Code == wire.CodeFunctionFailure && strings.HasSuffix(e.Message, "/ by zero"):
		return sqlstate.DivisionByZero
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
	beginning(sqlstate.UndefinedColumn, `Undefined column name|Column \S+ was not found|Column '\S+' doesn't exist`),
	beginning(sqlstate.UndefinedTable, `(table|view|materialized view) \S+ does(n't| not) exist`),
	// As in PostgreSQL, a query reports the table that it names, and a schema change reports the schema.
	beginning(sqlstate.UndefinedTable, `keyspace [^' ]+ does not exist|No keyspace has been specified`),
	beginning(sqlstate.InvalidSchemaName, `Keyspace '\S+' does(n't| not) exist`),
	beginning(sqlstate.UndefinedFunction, `Unknown function|Function \S+ doesn't exist`),
	beginning(sqlstate.UndefinedObject, `Unknown type|((Index|Type|Role) )?\S+ doesn't exist`),
	beginning(sqlstate.DuplicateColumn, `The column names contains duplicates|Duplicate column|Column with name \S+ already`),
	beginning(sqlstate.DuplicateTable, `Index \S+ already exists`),
	beginning(sqlstate.DuplicateObject, `(A user type with name )?\S+ already exists`),
	beginning(sqlstate.WrongObjectType, `\S+ is a view: `),
	beginning(sqlstate.SyntaxError, `Unmatched column names/values`),
	beginning(sqlstate.NotNullViolation, `Invalid null value|Some (partition key parts|clustering keys) are missing`),
	beginning(sqlstate.NumericValueOutOfRange, `Invalid INTEGER constant .* is out of its range`),
	beginning(sqlstate.InvalidDatetimeFormat, `Invalid STRING constant .* of type (date|time|timestamp):`),
	beginning(sqlstate.InvalidTextRepresentation, `Invalid STRING constant`),
	beginning(sqlstate.DatatypeMismatch, `Invalid \w+ constant`),
}
