package sqlsession

import (
	"cmp"
	"errors"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
)

// statesByCode has the SQLSTATEs of CQL's error codes. The others, of unavailable or slow replicas, are 58000.
var statesByCode = map[wire.ErrorCode]string{
	wire.CodeSyntax: sqlstate.SyntaxError, wire.CodeInvalid: sqlstate.SyntaxOrAccessRule,
	wire.CodeConfig: sqlstate.SyntaxOrAccessRule, wire.CodeUnauthorized: sqlstate.InsufficientPrivilege,
	wire.CodeAlreadyExists: sqlstate.DuplicateTable, wire.CodeOverloaded: "53000", wire.CodeFunctionFailure: "38000",
	wire.CodeWriteTimeout: "40003", wire.CodeCASUnknown: "40003", wire.CodeServer: sqlstate.InternalError,
	wire.CodeCredentials: sqlstate.InvalidPassword, wire.CodeProtocol: sqlstate.ProtocolViolation,
}

// statesByReason tells apart the errors that share one of CQL's codes.
var statesByReason = map[dberr.Reason]string{
	dberr.UndefinedColumn:   sqlstate.UndefinedColumn,
	dberr.UndefinedTable:    sqlstate.UndefinedTable,
	dberr.UndefinedKeyspace: sqlstate.InvalidSchemaName,
	dberr.UndefinedFunction: sqlstate.UndefinedFunction,
	dberr.UndefinedType:     sqlstate.UndefinedObject,
	dberr.UndefinedObject:   sqlstate.UndefinedObject,
	dberr.DuplicateColumn:   sqlstate.DuplicateColumn,
	dberr.DuplicateIndex:    sqlstate.DuplicateTable,
	dberr.DuplicateObject:   sqlstate.DuplicateObject,
	dberr.IsView:            sqlstate.WrongObjectType,
	dberr.ValueCount:        sqlstate.SyntaxError,
	dberr.NullValue:         sqlstate.NotNullViolation,
	dberr.OutOfRange:        sqlstate.NumericValueOutOfRange,
	dberr.InvalidDatetime:   sqlstate.InvalidDatetimeFormat,
	dberr.InvalidText:       sqlstate.InvalidTextRepresentation,
	dberr.TypeMismatch:      sqlstate.DatatypeMismatch,
	dberr.DependentObjects:  sqlstate.DependentObjects,
	dberr.Referenced:        sqlstate.FeatureNotSupported,
	dberr.DivisionByZero:    sqlstate.DivisionByZero,
}

// StateOf returns the SQLSTATE of an error.
func StateOf(err error) string {
	budget.FailTestOnBug(err)
	if state := sqlstate.Of(err); state != "" {
		return state
	}
	e, ok := errors.AsType[*wire.Error](err)
	switch {
	case !ok:
		return sqlstate.DataException
	case e.Code == wire.CodeAlreadyExists && e.Table == "":
		return sqlstate.DuplicateSchema
	}
	return cmp.Or(statesByReason[e.Reason], statesByCode[e.Code], "58000")
}

// IsViolation reports whether an error is that of an integrity constraint.
func IsViolation(err error) bool { return err != nil && strings.HasPrefix(StateOf(err), "23") }

// nameTable makes a violation that names no table name the one that the statement writes. err may be nil.
func nameTable(err error, p *plan.Plan) {
	if e, ok := errors.AsType[*wire.Error](err); ok && e.Table == "" && IsViolation(err) {
		if written := WrittenBy(p); len(written) == 1 {
			e.Keyspace, e.Table = written[0].Keyspace, written[0].Name
		}
	}
}
