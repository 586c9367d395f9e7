package pgwire

import (
	"errors"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/query/postgres/datetime"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/types"
)

// The binary formats of times, big-endian. The largest and the smallest date or timestamp are infinite.
//
//	date        | days since 2000-01-01 i32 |
//	time        | microseconds since midnight i64 |
//	timestamps  | microseconds since 2000-01-01 i64 |
//	interval    | microseconds i64 | days i32 | months i32 |
const epochDays = datetime.Epoch2000 / datetime.Day

// encodeTime encodes a value that is not NULL, of a type for which eval.IsTime holds.
func encodeTime(v *eval.Vector, i int, format int16, style textStyle) ([]byte, error) {
	if style.client != nil && hasNanoseconds(v, i) {
		style.client.Caution("a time or duration was cut to microseconds, the precision of " +
			"PostgreSQL's types; read its nanoseconds with a CQL driver or nodedb unload --table")
	}
	switch kind := v.Type.Kind; {
	case kind == types.Time && format == pgproto3.TextFormat: // clients read at most six digits
		return datetime.AppendClock(nil, v.I[i]/1000), nil
	case kind == types.Duration && format == pgproto3.TextFormat && style.isoIntervals:
		return v.Interval(i).AppendISO(nil), nil
	case format == pgproto3.TextFormat:
		return v.AppendTime(make([]byte, 0, 32), i, style.zone), nil
	case kind == types.Time:
		return types.AppendInt64(nil, v.I[i]/1000), nil
	case kind == types.Duration:
		length := v.Interval(i)
		return types.AppendInt32(types.AppendInt32(types.AppendInt64(nil, length.Micros), int32(length.Days)), int32(length.Months)), nil
	case kind == types.Date && datetime.IsFiniteDate(v.I[i]):
		return types.AppendInt32(nil, int32(max(v.I[i]-epochDays, datetime.DateMinusInfinity))), nil
	case kind == types.Date:
		return types.AppendInt32(nil, int32(v.I[i])), nil
	}
	t, err := v.MicrosOrError(i)
	if err != nil {
		return nil, err
	}
	if datetime.IsFinite(t) {
		t -= datetime.Epoch2000
	}
	return types.AppendInt64(nil, t), nil
}

// hasNanoseconds reports whether a value has digits below a microsecond, which only CQL can write.
func hasNanoseconds(v *eval.Vector, i int) bool {
	if v.Type.Equal(types.DurationType) {
		d, err := types.DecodeInterval(v.Value(i))
		return err == nil && d.Nanos%1000 != 0
	}
	return v.Type.Kind == types.Time && v.I[i]%1000 != 0
}

// decodeTime converts a parameter of the type from, for which eval.IsTime holds, to a value of the type to.
func decodeTime(b []byte, isText bool, from, to *types.Type, in eval.Input) (value []byte, err error) {
	if isText {
		value, err = eval.ParseValue(from, string(b), in)
	} else {
		value, err = timeFromBinary(b, from)
	}
	if err != nil || from.Equal(to) && fault.PlainParameters.Take() {
		return value, err
	}
	value, err = eval.CastValueIn(value, from, to, in.Zone)
	if errors.Is(err, eval.ErrNoCast) {
		return nil, sqlstate.Errorf(sqlstate.DatatypeMismatch, "a parameter of type %s cannot be converted to %s",
			eval.TypeName(from), eval.TypeName(to))
	}
	return value, err
}

func timeFromBinary(b []byte, t *types.Type) ([]byte, error) {
	outOfRange := func() ([]byte, error) {
		return nil, sqlstate.Errorf(sqlstate.DatetimeFieldOverflow, "a parameter of type %s is out of range", eval.TypeName(t))
	}
	switch {
	case t.Kind == types.Duration && len(b) == 16:
		v := datetime.Interval{Micros: types.Integer(b[:8]), Days: types.Integer(b[8:12]), Months: types.Integer(b[12:])}
		return eval.IntervalValue(v), nil
	case t.Kind == types.Date && len(b) == 4:
		day, err := datetime.AddDays(types.Integer(b), epochDays)
		return types.AppendUint32(nil, uint32(day+types.DateCenter)), err
	case t.Kind == types.Time && len(b) == 8:
		if clock := types.Integer(b); clock >= 0 && clock < datetime.Day {
			return types.AppendInt64(nil, clock*1000), nil
		}
		return outOfRange()
	case t.Kind == types.Timestamp && len(b) == 8:
		at := types.Integer(b)
		if !datetime.IsFinite(at) {
			return types.AppendInt64(nil, at), nil
		}
		if at += datetime.Epoch2000; datetime.IsFinite(at) && datetime.InRange(at) {
			return types.AppendInt64(nil, at), nil
		}
		return outOfRange()
	}
	return nil, sqlstate.Errorf(sqlstate.InvalidBinary, "a binary parameter of type %s cannot have %d bytes", eval.TypeName(t), len(b))
}
