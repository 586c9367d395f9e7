package eval

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/types"
)

// ranks orders the numbers: each can stand for those before it.
var ranks = map[types.Kind]int{types.Tinyint: 1, types.Smallint: 2, types.Int: 3, types.Counter: 4, types.Bigint: 5,
	types.Varint: 6, types.Decimal: 7, types.Float: 8, types.Double: 9}

// IsNumber reports whether a type is one of the numbers.
func IsNumber(t *types.Type) bool { return ranks[t.Kind] > 0 }

// Widens reports whether values of a type stand for those of another without CAST.
func Widens(from, to *types.Type) bool {
	if IsNumber(from) {
		return ranks[from.Kind] <= ranks[to.Kind] && (!from.Equal(OID) || !IsReg(to))
	}
	if from.Equal(Bpchar) && to.Equal(text) || from.IsJSONText() && to.Equal(JSONB) {
		return true
	}
	if IsTime(from) && IsTime(to) {
		return timeWidens(from, to)
	}
	switch [2]types.Kind{from.Kind, to.Kind} {
	case [2]types.Kind{types.Ascii, types.Varchar}, [2]types.Kind{types.Timeuuid, types.UUID}:
		return true
	}
	return from.Freeze().Equal(to.Freeze()) || recordWidens(from, to) || widensToArray(from, to)
}

// Relabelled gives what a cast that changes no value is of, and any other expression itself.
func (e *Expr) Relabelled() *Expr {
	for e.Op == OpCast && e.kernel == nil {
		e = e.Args[0]
	}
	return e
}

// Cast converts to a type; nil: there is no such cast.
func Cast(e *Expr, to *types.Type) *Expr {
	if to.IsJSONText() && e.Type.Equal(JSONText) && to.Equal(JSONText) && !e.Type.IsJSONText() { // its equality changes
		return call(OpCast, to, of1(func(s string) string { return s }), e)
	}
	if cast := castScalar(e, to); cast != nil {
		return cast
	}
	from := e.Type
	if (IsTime(from) || IsTime(to)) && !from.Equal(to) {
		if cast, handled := castTime(e, to); handled {
			return cast
		}
	}
	var k kernel
	switch {
	case from.Equal(to):
		return e
	case IsRecord(from) && HasFields(to):
		return castRecord(e, to)
	case IsJSON(from) || IsJSON(to):
		return castJSON(e, to)
	case from.IsArray() || to.IsArray():
		return castArray(e, to)
	case Widens(from, to) && ClassOf(from) == ClassOf(to), relabels(from, to):
	case to.Kind == types.Varchar:
		k = func(out *Vector, args []*Vector) {
			zone := out.Zone()
			strict(out, args, func(i int) {
				out.needs(2 * args[0].TextBytes(i))
				out.S[i] = args[0].TextIn(i, zone)
			})
		}
	case from.IsText() || from.Kind == types.UUID && to.Kind == types.Timeuuid:
		k = func(out *Vector, args []*Vector) {
			strict(out, args, func(i int) {
				s := args[0].Text(i)
				out.needs(types.ParseBytes(to, s))
				out.Set(i, out.input().Parse(to, s), 0)
			})
		}
	case (IsNumber(from) || from.Kind == types.Boolean || from.Kind == types.Timestamp) && IsNumber(to),
		IsNumber(from) && to.Kind == types.Timestamp:
		k = castNumber(from, to)
	case IsNumber(from) && to.Kind == types.Boolean:
		return Compare("<>", e, Cast(Integer(0), from))
	default:
		return nil
	}
	return call(OpCast, to, k, e)
}

// narrow fails where a type can't hold an integer.
func narrow(n int64, t *types.Type) int64 {
	held := n
	switch t.Kind {
	case types.Tinyint:
		held = int64(int8(n))
	case types.Smallint:
		held = int64(int16(n))
	case types.Int, types.Date, types.Duration:
		held = int64(int32(n))
	}
	if held != n {
		outOfRange("%d is out of range for %s", n, t)
	}
	return n
}

func wholeOf(f float64, t *types.Type) int64 {
	if math.IsNaN(f) || f < -(1<<63) || f >= 1<<63 {
		outOfRange("%v is out of range for %s", f, t)
	}
	return narrow(int64(f), t)
}

// Parse reads one value of a type from a text, or fails.
func (in Input) Parse(t *types.Type, s string) *Vector {
	if IsJSON(t) {
		return &Vector{Type: t, Null: []bool{false}, S: []string{parseJSON(t, s)}}
	}
	if IsArrayText(t, s) {
		return parseArray(t, s, in.Parse)
	}
	if t.IsText() {
		Check(t.Validate([]byte(s)))
		return &Vector{Type: t, Null: []bool{false}, S: []string{s}}
	}
	if IsTime(t) {
		return in.parseTime(t, s)
	}
	if v := in.parseScalar(t, s); v != nil {
		return v
	}
	if s = strings.TrimSpace(s); s == "" {
		FailAs(sqlstate.InvalidTextRepresentation, "an empty string is not a valid %s", t)
	}
	return ValueOf(t, Must(withUnit(t).ParseText(s)))
}

// withUnit returns the type that reads CQL's text of a list of SQL's timestamps as microseconds, or else t.
func withUnit(t *types.Type) *types.Type {
	switch {
	case t.Kind == types.List && t.Elems[0].Equal(Timestamptz):
		return t.WithElement(types.MicrosType)
	case t.Kind == types.List && t.Elems[0].Equal(Timestamp):
		return t.WithElement(types.WallMicrosType)
	}
	return t
}

// Text is a value that isn't NULL, as CAST writes it.
func (v *Vector) Text(i int) string {
	switch {
	case v.Type.IsText():
		return v.S[i]
	case IsRecord(v.Type):
		return RecordText(v, i, func(field *Vector) string { return field.Text(0) })
	case v.Type.IsArray():
		return JoinArray(elementTexts(v.ElementsAt(i)))
	case v.Class == Decimals:
		return v.D[i].String()
	case v.Class == Floats:
		return floatText(v.F[i], v.Type)
	case v.Type.Kind == types.Boolean:
		return strconv.FormatBool(v.I[i] != 0)
	case IsTime(v.Type):
		return string(v.AppendTime(nil, i, time.UTC))
	}
	return string(v.Type.AppendText(nil, v.Value(i)))
}
