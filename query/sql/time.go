package sql

import (
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/datetime"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file binds dates and times: their literals and casts, and the choice between timestamps with and without a zone.

var (
	instant   = eval.Timestamptz
	wallClock = eval.Timestamp
	interval  = eval.Interval
)

// currentTimes are the functions that return the time at which the statement began, with their types.
var currentTimes = map[string]*types.Type{
	"current_timestamp": instant, "statement_timestamp": instant, "transaction_timestamp": instant,
	"localtimestamp": wallClock, "current_date": types.DateType, "current_time": types.TimeType, "localtime": types.TimeType,
}

func init() {
	sqlTypes["timestamptz"], sqlTypes["interval"] = instant, interval
	sqlTypes["timestamp"], sqlTypes["timestamp without time zone"] = wallClock, wallClock
	for name := range currentTimes {
		define(0, 1, (*binder).currentTime, name)
	}
	define(1, 1, func(b *binder, _ string, a []*eval.Expr) *eval.Expr { return b.convert(a[0], types.DateType) }, "date")
	define(4, 4, (*binder).overlaps, "overlaps")
	defineSet("generate_series", (*binder).timeSeries)
	for name := range strings.FieldsSeq("years months weeks days hours mins secs") {
		parameters["make_interval"] = append(parameters["make_interval"], parameter{name, "0"})
	}
}

// ColumnType returns the type that a column has in SQL.
func ColumnType(c *schema.Column) *types.Type {
	if c.Type.HasMicros() || c.Type.HasExact() {
		return TypeInSQL(c.Type)
	}
	isList := c.Type.Kind == types.List && c.Type.Elems[0].Kind == types.Timestamp
	if c.Type.Kind != types.Timestamp && !isList {
		return c.Type
	}
	if name, _, _ := c.TypeName(); name != "timestamp without time zone" {
		return c.Type
	}
	if isList {
		return c.Type.WithElement(eval.WallColumn)
	}
	return eval.WallColumn
}

// TypeInSQL returns a type with SQL's timestamps and json in place of a database's stored ones. Their values have
// the same bytes.
func TypeInSQL(t *types.Type) *types.Type {
	switch {
	case t.IsJSONText():
		return eval.JSONColumn
	case !t.HasMicros() && !slices.ContainsFunc(t.Elems, (*types.Type).IsJSONText):
		return t
	case t.IsWallMicros():
		return wallClock
	case t.IsMicros():
		return instant
	}
	return t.MapElems(TypeInSQL)
}

// ShownColumns returns the columns of a CQL plan's result as its client sees them: see dialect.SQLTimestamps.
func ShownColumns(p *plan.Plan, columns []plan.ColumnSpec) []plan.ColumnSpec {
	if !p.Written || !p.Rules.Has(dialect.SQLTimestamps) {
		return columns
	}
	columns = slices.Clone(columns)
	for i := range columns {
		columns[i].Type = TypeInSQL(columns[i].Type)
	}
	return columns
}

// TypeOf returns the type in SQL of a column of a CQL result from the scan's table.
func (s *Scan) TypeOf(result plan.ColumnSpec) *types.Type {
	if c, ok := s.Table.Column(result.Name); ok && c.Type.Equal(result.Type) && !c.Type.HasExact() {
		return ColumnType(c)
	}
	return TypeInSQL(result.Type)
}

func (b *binder) currentTime(name string, args []*eval.Expr) *eval.Expr {
	now := eval.Form(eval.OpNow, timestamp)
	if b.timed = true; b.has(dialect.TransactionTime) && name == "statement_timestamp" {
		now = eval.Form(eval.OpNow, instant)
	} else if b.has(dialect.TransactionTime) {
		now = eval.Form(eval.OpBegan, instant)
	}
	if now = eval.Cast(now, currentTimes[name]); len(args) == 0 {
		return now
	}
	takes(name, len(args), 0, map[bool]int{true: 1}[name != "current_date"])
	if now.Type.Kind == types.Time { // rounded as a timestamp, the last moment of a day becomes 00:00
		return eval.Cast(b.currentTime("localtimestamp", args), now.Type)
	}
	return eval.Restrict(now, precisionOf(args[0]), datetime.Fields{})
}

func precisionOf(e *eval.Expr) int64 {
	if e.Op != eval.OpValue || e.Value.Class != eval.Ints || e.Value.I[0] < 0 {
		eval.FailAs(sqlstate.InvalidParameterValue, "the precision of a time must be a number of digits, not %s", e)
	}
	return e.Value.I[0]
}

// isInstant reports a timestamp with time zone, or an array or list of them.
func isInstant(t *types.Type) bool {
	if eval.IsSequence(t) {
		return isInstant(t.Elems[0])
	}
	return eval.IsTime(t) && !eval.IsWallClock(t) && !slices.Contains([]types.Kind{types.Date, types.Time, types.Duration}, t.Kind)
}

// zoneless are the operations on instants that are the same in all time zones, apart from tests.
var zoneless = []string{"timezone", "greatest", "least", "nullif", eval.OpCase, eval.OpCoalesce}

// dependsOnZone reports whether an expression may have another value in another time zone.
func dependsOnZone(e *eval.Expr) bool {
	instant := func(e *eval.Expr) bool { return isInstant(e.Type) }
	switch {
	case slices.ContainsFunc(e.Args, dependsOnZone):
		return true
	case len(e.Args) == 0 || slices.Contains(zoneless, e.Op) || e.Type.Kind == types.Boolean:
		return false
	case e.Op == eval.OpCast:
		return instant(e) != instant(e.Args[0])
	case e.Op == "-" && len(e.Args) == 2 && instant(e.Args[0]) && instant(e.Args[1]), e.Op == "to_timestamp" && len(e.Args) == 1:
		return false
	}
	return instant(e) || slices.ContainsFunc(e.Args, instant)
}

// holdsTimes reports a type of time, or an array or list of one.
func holdsTimes(t *types.Type) bool {
	return eval.IsTime(t) || eval.IsSequence(t) && eval.IsTime(t.Elems[0])
}

// timeLiteral reads an untyped literal in the session's zone. A time such as 'today' is read each time the plan runs.
func (b *binder) timeLiteral(e *eval.Expr, t *types.Type) *eval.Expr {
	s := e.Value.S[0]
	if len(t.Elems) > 0 {
		b.charge(types.ParseBytes(t, s))
		if inUTC := constant(t, s); !eval.IsArrayText(t, s) { // this also reports a bad element now
			return inUTC
		}
		if l := b.literals[e]; l != nil && !b.inSchema {
			l.Type = t
		}
		return eval.Cast(constant(eval.Texts, s), t)
	}
	v := b.inputOf().Parse(t, s)
	if l := b.literals[e]; l != nil {
		l.Type, l.Relative = t, datetime.IsRelative(s)
	}
	if datetime.IsRelative(s) {
		return eval.Cast(constant(text, s), t)
	}
	return &eval.Expr{Op: eval.OpValue, Type: t, Value: v}
}

// timeCast binds a cast to a type of time that has a precision or fields. It returns nil for other casts.
func (b *binder) timeCast(e *syntax.Expr, args []*eval.Expr) *eval.Expr {
	t := sqlTypes[e.Text]
	if stored := len(b.within) > 0 || b.inSchema; strings.HasPrefix(e.Text, "timetz") && !stored {
		eval.FailAs(sqlstate.FeatureNotSupported, "type timetz is not supported: use timestamptz, or time without an offset")
	}
	if e.Text == "time" || e.Text == "timetz" { // a text of an earlier release drops the offset
		t = types.TimeType
	}
	if x := args[0]; e.Text == "timestamp" && !b.has(dialect.PostgresCasts) && (b.isLiteral(x) || !b.loose[x] && x.Type.IsText()) {
		args[0] = b.convert(x, sqlTypes["timestamptz"]) // CQL's timestamp is an instant, so an offset in the text counts
	}
	if t == nil || !eval.IsTime(t) || len(args) == 1 && len(e.Path) == 0 {
		return nil
	}
	x, digits := args[0], int64(6)
	if len(args) > 1 {
		digits = precisionOf(args[1])
	}
	var fields datetime.Fields
	if len(e.Path) > 0 {
		fields.First, fields.Last = eval.Must(datetime.UnitOf(e.Path[0])), eval.Must(datetime.UnitOf(e.Path[len(e.Path)-1]))
		if b.isLiteral(x) {
			x = eval.Constant(t, eval.IntervalValue(eval.Must(datetime.ParseInterval(x.Value.S[0], fields))))
		}
	}
	return eval.Restrict(b.convert(x, t), digits, fields)
}

// isLiteral reports a string in quotes that has no type yet.
func (b *binder) isLiteral(e *eval.Expr) bool {
	return b.loose[e] && e.Op == eval.OpValue && !e.Value.Null[0]
}

// timeCall prepares the call of a function or an operator on times. It may convert the arguments in place. It returns
// nil unless it has bound the whole call.
func (b *binder) timeCall(name string, args []*eval.Expr) *eval.Expr {
	switch name {
	case "=", "<>", "<", "<=", ">", ">=", "IN", "SAME", "nullif":
		return b.compareTimes(name, args)
	case "+", "-":
		if len(args) == 2 {
			b.typeTimeOperand(name, args)
		}
	case "age":
		if len(args) == 1 {
			return b.function(name, b.function("current_date"), args[0])
		}
		b.preferInstants(args)
	case "to_char":
		b.preferInstants(args[:min(1, len(args))])
	case "date_trunc", "timezone", "extract", "date_part":
		if len(args) > 1 && (name == "date_trunc" || name == "timezone" || b.loose[args[1]]) {
			b.preferInstants(args[1:2])
		}
	case "date_bin", "date_diff":
		b.preferInstants(args[min(1, len(args)):])
	case "time_bucket":
		if len(args) > 1 && b.loose[args[1]] {
			b.preferInstants(args[1:2])
		}
	case "year", "quarter", "month", "week", "day", "hour", "minute", "second":
		if len(args) == 1 && b.loose[args[0]] {
			b.preferInstants(args)
		}
	}
	return nil
}

// preferInstants makes dates and untyped values timestamps with time zone, unless they are beside one without.
func (b *binder) preferInstants(args []*eval.Expr) {
	if slices.ContainsFunc(args, func(e *eval.Expr) bool { return eval.IsWallClock(e.Type) }) {
		return
	}
	for i, e := range args {
		if b.loose[e] || e.Type.Kind == types.Date {
			args[i] = b.convert(e, instant)
		}
	}
}

// typeTimeOperand gives a type to an untyped value that is added to a time or subtracted from one, or the reverse.
func (b *binder) typeTimeOperand(op string, args []*eval.Expr) {
	open := slices.IndexFunc(args, func(e *eval.Expr) bool { return b.loose[e] })
	if open < 0 || !eval.IsTime(args[1-open].Type) {
		return
	}
	e, other, t := args[open], args[1-open].Type, interval
	literal := ""
	if b.isLiteral(e) {
		literal = e.Value.S[0]
	}
	_, notInterval := datetime.ParseInterval(literal, datetime.Fields{})
	_, notInteger := strconv.Atoi(literal)
	switch {
	case other.Kind == types.Duration:
		if open == 0 && notInterval != nil {
			t = instant
		}
	case op == "-" && other.Equal(timestamp):
		t = instant
	case op == "-" && eval.IsWallClock(other):
		t = wallClock
	case op == "-":
		t = other
	case other.Kind == types.Date && (literal == "" || notInteger == nil):
		t = bigint
	}
	args[open] = b.convert(e, t)
}

// compareTimes compares a column of timestamps or dates with values that are fixed and may be finer. It rounds those
// values and leaves the column as it is, so that the comparison can still select a range of keys or skip blocks.
func (b *binder) compareTimes(op string, args []*eval.Expr) *eval.Expr {
	if len(args) == 2 && args[0].Fixed() && !args[1].Fixed() && op != "IN" && op != "nullif" {
		if op == "<>" || op == "SAME" {
			return b.compareTimes(op, []*eval.Expr{args[1], args[0]})
		}
		return b.compareTimes(mirrored[op], []*eval.Expr{args[1], args[0]})
	}
	fine := b.finerType(args)
	if fine == nil {
		return nil
	}
	column, exact, rounds := args[0], true, b.roundsBounds(args[0])
	floors, ceilings := []*eval.Expr{column}, []*eval.Expr{column}
	for i := 1; i < len(args); i++ {
		args[i] = b.convert(args[i], fine)
		floor, ceiling := eval.Bracket(args[i], column.Type)
		if e := args[i]; e.Op == eval.OpValue && column.Type.Kind == types.Timestamp && (rounds || e.Value.I[0]%1000 == 0) {
			floor = eval.Constant(column.Type, e.Value.Stored().Value(0))
			ceiling = floor
		} else if rounds {
			ceiling = floor
		}
		floors, ceilings, exact = append(floors, floor), append(ceilings, ceiling), exact && floor == ceiling
	}
	switch {
	case op == "nullif":
		return b.function("CASE", b.function("=", args...), eval.Constant(column.Type, nil), column)
	case exact || op == "<=" || op == ">":
		return b.function(op, floors...)
	case op == "<" || op == ">=":
		return b.function(op, ceilings...)
	case op == "<>":
		return b.function("OR", b.function(op, floors...), b.function(op, ceilings...))
	case op == "IN":
		return b.function("AND", b.function(op, floors...), b.ofOneType(op, args))
	}
	return b.function("AND", b.function(op, floors...), b.function(op, ceilings...))
}

// fineTypeOf returns the type in microseconds that a column of timestamps or dates is compared with, or else nil.
func fineTypeOf(column *types.Type) *types.Type {
	switch {
	case column.Equal(timestamp):
		return instant
	case column.Kind == types.Date || column.Equal(eval.WallColumn):
		return wallClock
	}
	return nil
}

// fineArray gives an untyped array that a column of timestamps is compared with the type that keeps its microseconds.
func (b *binder) fineArray(value, array *eval.Expr) *eval.Expr {
	if fine := fineTypeOf(value.Type); fine != nil && value.Type.Kind == types.Timestamp && b.loose[array] {
		return b.convert(array, types.NewArray(fine))
	}
	return array
}

// inTimes is value = ANY (array) for a column of timestamps and a fixed array of finer ones, or else nil. As in
// compareTimes, the rounded times select the keys.
func (b *binder) inTimes(e *syntax.Expr, value, array *eval.Expr) *eval.Expr {
	fine := fineTypeOf(value.Type)
	if e.Text != "ANY" || e.Operator != "=" || fine == nil || !array.Fixed() || !array.Type.Equal(types.NewArray(fine)) {
		return nil
	}
	if b.roundsBounds(value) {
		return eval.Form(eval.OpInArray, boolean, value, b.convert(array, types.NewArray(value.Type)))
	}
	return b.function("AND", eval.Form(eval.OpInArray, boolean, value, b.convert(array, types.NewArray(value.Type))),
		eval.Form(eval.OpInArray, boolean, b.convert(value, fine), array))
}

// finerType returns the type of the values that compareTimes has to round, or nil if the comparison is another one.
func (b *binder) finerType(args []*eval.Expr) *types.Type {
	if len(args) < 2 || b.loose[args[0]] {
		return nil
	}
	column, needed := args[0].Type, false
	fine := fineTypeOf(column)
	if fine == nil {
		return nil
	}
	for _, e := range args[1:] {
		if !e.Fixed() || !b.fits(e, fine) {
			return nil
		}
		if b.loose[e] {
			needed = needed || column.Kind != types.Date
		} else {
			needed = needed || !eval.Widens(e.Type, column)
		}
	}
	if !needed {
		return nil
	}
	return fine
}

func (b *binder) overlaps(name string, args []*eval.Expr) *eval.Expr {
	for _, end := range []int{1, 3} {
		if args[end].Type.Kind == types.Duration {
			b.preferInstants(args[end-1 : end])
			args[end] = b.function("+", args[end-1], args[end])
		}
	}
	if !slices.ContainsFunc(args, func(e *eval.Expr) bool { return e.Type.Kind == types.Time }) {
		b.preferInstants(args)
	}
	var signatures [][]*types.Type
	for _, t := range []*types.Type{wallClock, instant, types.TimeType} {
		signatures = append(signatures, []*types.Type{t, t, t, t})
	}
	b.overload(name, signatures, args)
	return eval.Overlaps(args...)
}

func (b *binder) timeSeries(args []*eval.Expr) *eval.Generator {
	if len(args) != 3 || !slices.ContainsFunc(args, func(e *eval.Expr) bool { return eval.IsTime(e.Type) }) {
		return nil
	}
	b.preferInstants(args[:2])
	b.overload("generate_series", [][]*types.Type{{wallClock, wallClock, interval}, {instant, instant, interval}}, args)
	return eval.TimeSeries(args[0], args[1], args[2])
}

// foldFor returns the aggregate that computes name for some arguments.
func foldFor(name string, args []*eval.Expr) string {
	if other, ok := eval.IntervalFolds[name]; ok && len(args) > 0 && eval.Widens(args[0].Type, interval) {
		return other
	}
	return name
}
