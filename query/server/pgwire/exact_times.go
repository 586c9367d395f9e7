package pgwire

import (
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/types"
)

// checkExactTime refuses a valid parameter or field of COPY whose digits a key column of the type to would drop.
func checkExactTime(column string, b []byte, oid uint32, format int16, to *types.Type, in eval.Input) error {
	finer := plan.HasFinerTime(b)
	if fine := sql.FineType(to); fine != nil && format == pgproto3.BinaryFormat {
		value, err := decodeIn(b, oid, format, fine, in)
		finer = err == nil && sql.HasMicroseconds(fine, value)
	}
	if finer {
		return plan.FinerTimeError(column)
	}
	return nil
}

// checkTimes refuses a parameter that has lost its digits, its unit or its offset in value, which decodeIn has made of it.
func checkTimes(marker *plan.ColumnSpec, b, value []byte, oid uint32, format int16, in eval.Input) error {
	switch {
	case oid == pgtype.TimetzOID && b != nil && !marker.Type.IsText():
		return errorf(sqlstate.FeatureNotSupported, "type timetz is not supported: use timestamptz, or time without an offset")
	case marker.ExactFor != "":
		return checkExactTime(marker.ExactFor, b, oid, format, marker.Type, in)
	case marker.Type.IsMicros() && (oid == pgtype.Int8OID && format == pgproto3.BinaryFormat || wholeNumber.Match(b)):
		return plan.CheckMicros(marker.Name, marker.Type, value)
	}
	return nil
}
