package plan

import (
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"time"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/datetime"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file converts between CQL's timestamps, which count milliseconds, and those of a database (types.MicrosType).
// An integer without a unit is never converted: in a database's column it counts microseconds.
// One that plainly counts milliseconds is refused.

// inUnitOf returns x in the unit of want, if both are times.
func inUnitOf(want *types.Type, x *Expr) *Expr {
	var convert func(int64) (int64, error)
	switch {
	case want == nil:
		return x
	case want.IsMicros() && (x.Type.Kind == types.Timestamp || x.Op == OpCall && x.Func.countsMillis):
		convert = types.MicrosOfMillis
	case want.Kind == types.Timestamp && x.Type.IsMicros():
		convert = func(us int64) (int64, error) { return types.MillisOfMicros(us), nil }
	default:
		return x
	}
	f := &Function{Name: x.Name, Monotonic: true, Call: func(_ *Env, e *Expr, args [][]byte) ([]byte, error) {
		if len(args[0]) == 0 {
			return args[0], nil
		}
		n, err := convert(types.Int64(args[0]))
		if err != nil {
			return nil, e.Errorf("%v", err)
		}
		return types.AppendInt64(nil, n), nil
	}}
	return &Expr{Op: OpCall, Type: want, Func: f, Args: []*Expr{x}, Name: x.Name}
}

// withoutUnit returns the type of a number that is added to a value of type t, which may be nil.
func withoutUnit(t *types.Type) *types.Type {
	if t != nil && t.IsMicros() {
		return types.BigintType
	}
	return t
}

// unitOfResult returns the type t of a op b with its unit. Only a time plus or minus a number is a time.
func unitOfResult(t *types.Type, op byte, a, b *types.Type) *types.Type {
	switch {
	case t.Kind != types.Bigint || a.IsMicros() == b.IsMicros():
	case a.IsMicros() && (op == '+' || op == '-'):
		return a
	case op == '+':
		return b
	}
	return withoutUnit(t)
}

// shiftsMicros reports whether a database's timestamp of type t, which may be nil, is moved by a duration.
func (c *compiler) shiftsMicros(t *types.Type, by cql.Expr) bool {
	return t != nil && t.IsMicros() && types.DurationType.Equal(c.ownType(by))
}

// shiftMicros is shift for a database's timestamp.
func shiftMicros(value []byte, sign int64, duration []byte) ([]byte, error) {
	d, err := types.DecodeDuration(duration)
	switch {
	case err != nil:
		return nil, err
	case d.Nanos%int64(time.Microsecond) != 0:
		return nil, mathError("The duration must have a microsecond precision. Was: " + string(d.AppendText(nil)))
	case len(value) == 0 || types.IsInfinite(types.Int64(value)):
		return value, nil
	}
	moved := shift(time.UnixMicro(types.Int64(value)).UTC(), sign, d)
	if !time.UnixMicro(moved.UnixMicro()).Equal(moved) {
		return nil, mathError("The timestamp is out of range")
	}
	return types.AppendInt64(nil, moved.UnixMicro()), nil
}

// acceptsLiteral reports whether a kind of literal may stand for a type.
func acceptsLiteral(t *types.Type, kind cql.ConstantKind) bool {
	return slices.Contains(accepts[t.Kind], kind) || (t.IsMicros() || t.IsInterval()) && kind == cql.String
}

// finishMicros completes x, which is the literal e of a database's timestamp. As in SQL, a time without an offset is in
// the session's time zone.
func (p *Plan) finishMicros(x *Expr, e *cql.Constant) {
	if _, err := strconv.ParseInt(e.Text, 10, 64); err == nil {
		p.millis = cmp.Or(p.millis, CheckMicros(x.Name, x.Type, x.Value))
	}
	x.Value = p.inZone(x.Type, e.Text, x.Value)
}

// inZone returns the value that a text has in the statement's time zone, given its value in UTC.
func (p *Plan) inZone(t *types.Type, text string, inUTC []byte) []byte {
	_, notNumber := strconv.ParseInt(text, 10, 64)
	if zone := p.Settings.Zone(); zone != time.UTC && !t.IsWallMicros() && notNumber != nil {
		if us, err := datetime.ParseInstant(text, datetime.Session{Zone: zone}); err == nil {
			return types.AppendInt64(nil, us)
		}
	}
	return inUTC
}

// FromJSON is Env.FromJSON in the statement's time zone.
func (p *Plan) FromJSON(env *Env, t *types.Type, text []byte) ([]byte, error) {
	v, err := env.FromJSON(t, text)
	if err == nil {
		err = CheckJSONMicros("the JSON", t, text, v)
	}
	if err != nil || len(v) == 0 || !t.HasMicros() || p.Settings.Zone() == time.UTC {
		return v, err
	}
	var quoted string
	var elements []json.RawMessage
	switch isString := json.Unmarshal(text, &quoted) == nil; {
	case isString && t.IsMicros():
		return p.inZone(t, quoted, v), nil
	case isString: // a list may be given as a string that has its JSON
		text = []byte(quoted)
	}
	if isList := t.Kind == types.List && json.Unmarshal(text, &elements) == nil; !isList {
		return v, nil
	}
	list := types.AppendCount(nil, len(elements))
	for i := 0; i < len(elements) && err == nil; i++ {
		v, err = p.FromJSON(env, t.Elems[0], elements[i])
		list = types.AppendElement(list, v)
	}
	return list, err
}

// shownInJSON returns x with texts in place of a database's timestamps, if the session is inside a database.
func (p *Plan) shownInJSON(x *Expr) *Expr {
	from, to := x.Type, types.VarcharType
	if from.Kind == types.List {
		from, to = from.Elems[0], types.NewList(to, true)
	}
	if !from.IsMicros() || !dialect.OfSession(p.Settings).Has(dialect.SQLTimestamps) {
		return x
	}
	text := func(v []byte) []byte {
		switch {
		case len(v) == 0:
			return nil
		case from.IsWallMicros():
			return types.AppendMicros(nil, types.Int64(v), "")
		}
		return types.AppendMicros(nil, types.Int64(v), "Z")
	}
	f := &Function{Name: x.Name, Call: func(_ *Env, _ *Expr, args [][]byte) ([]byte, error) {
		if to.IsText() || len(args[0]) == 0 {
			return text(args[0]), nil
		}
		list := types.AppendCount(nil, types.Count(args[0]))
		for it := x.Type.Elements(args[0]); it.Next(); {
			list = types.AppendElement(list, text(it.Value()))
		}
		return list, nil
	}}
	return &Expr{Op: OpCall, Type: to, Func: f, Args: []*Expr{x}, Name: x.Name}
}

// storedLiteral returns the text with which the catalog keeps a constant. A database's timestamp is kept as a number,
// which means the same instant in every time zone.
func storedLiteral(text string, t *types.Type, value []byte) string {
	if t.HasMicros() {
		return string(t.AppendLiteral(nil, value))
	}
	return text
}

// Between these bounds and their opposites, milliseconds are the years 1653 to 2286, except for 23 days around the start
// of 1970. Microseconds are September 1969 to April 1970.
const leastMillis, mostMillis = 1e9, 1e13

// CheckMicros refuses a valid value that has a database's timestamp which plainly counts milliseconds, as those of CQL
// drivers do. It is for values that a client has given as numbers.
func CheckMicros(name string, t *types.Type, value []byte) error {
	if len(value) == 0 || !t.HasMicros() {
		return nil
	}
	if !t.IsMicros() {
		for it := t.Elements(value); it.Next(); {
			if err := CheckMicros(name, it.Type(), it.Value()); err != nil {
				return err
			}
		}
		return nil
	}
	if n := types.Int64(value); leastMillis <= max(n, -n) && max(n, -n) < mostMillis {
		return wire.Errorf(wire.CodeInvalid, "The number %d for %s looks like milliseconds, but a timestamp of a database "+
			"counts microseconds. Multiply it by 1000, or give the time as text: '%s', or from_json(?)",
			n, Shorten(name), time.UnixMilli(n).UTC().Format(time.RFC3339Nano)).WithState(sqlstate.DatetimeFieldOverflow)
	}
	return nil
}

// CheckJSONMicros is CheckMicros for a value that was read from JSON, which has times as numbers or as texts with dates.
func CheckJSONMicros(name string, t *types.Type, text, value []byte) error {
	if !t.HasMicros() || dateInText.Match(text) {
		return nil
	}
	return CheckMicros(name, t, value)
}

var dateInText = regexp.MustCompile(`\d-\d`)

// refuseMillis returns the error of the statement's first literal that CheckMicros refuses. A definition may have such a
// number, because the catalog keeps times as numbers: see storedLiteral.
func (p *Plan) refuseMillis() error {
	if _, defines := p.Body.(*Change); defines {
		return nil
	}
	return p.millis
}

// notMillis applies CheckMicros to a plain number that a client's statement computes for a database's timestamp.
func (c *compiler) notMillis(want *types.Type, x *Expr) *Expr {
	if want == nil || !want.IsMicros() || x.Type.IsMicros() || x.Op != OpCall || !c.schema.Written {
		return x
	}
	f := &Function{Name: x.Name, Monotonic: true, Call: func(_ *Env, _ *Expr, args [][]byte) ([]byte, error) {
		return args[0], CheckMicros("a timestamp", want, args[0])
	}}
	return &Expr{Op: OpCall, Type: want, Func: f, Args: []*Expr{x}, Name: x.Name}
}
