package plan

import (
	"time"

	"github.com/nodedb/nodedb/vnodes/types"
)

const dayMillis = int64(24 * time.Hour / time.Millisecond)

func init() {
	for _, arg := range []*types.Type{types.TimestampType, types.TimeuuidType, types.DateType} {
		result := types.TimestampType
		if arg.Kind == types.Date {
			result = types.DateType
		}
		register(
			&Function{Name: "floor", Args: []*types.Type{arg, types.DurationType}, Result: result, Monotonic: true, Call: floorTime},
			&Function{Name: "floor", Args: []*types.Type{arg, types.DurationType, result}, Result: result, Monotonic: true, Call: floorTime},
		)
	}
	register(&Function{Name: "floor", Args: []*types.Type{types.TimeType, types.DurationType}, Result: types.TimeType, Monotonic: true, Call: floorTimeOfDay})
}

// floorTime is the beginning of the span that a time lies in, of spans of a duration that follow each other from 1970 on, or from the third argument.
func floorTime(_ *Env, e *Expr, args [][]byte) ([]byte, error) {
	t, ok := unixMillis(e.Func.Args[0], args[0])
	var start int64
	if len(args) == 3 && ok {
		start, ok = unixMillis(e.Func.Args[2], args[2])
	}
	if !ok || len(args[1]) == 0 {
		return nil, nil
	}
	d, err := types.DecodeDuration(args[1])
	if err != nil {
		return nil, e.Errorf("%v", err)
	}
	date := e.Func.Result.Kind == types.Date
	switch {
	case date && d.Nanos != 0:
		return nil, e.Errorf("The floor on date values cannot be computed for the %s duration as precision is below 1 day", d.AppendText(nil))
	case d.Nanos%int64(time.Millisecond) != 0:
		return nil, e.Errorf("The floor cannot be computed for the %s duration as precision is below 1 millisecond", d.AppendText(nil))
	case start > t:
		return nil, e.Errorf("The floor function starting time is greater than the provided time")
	case negative(d):
		return nil, e.Errorf("Negative durations are not supported by the floor function")
	}
	t = floorMillis(t, start, d)
	if date {
		return dateOfMillis(t)
	}
	return types.AppendInt64(nil, t), nil
}

func negative(d types.DurationValue) bool { return d.Months < 0 || d.Days < 0 || d.Nanos < 0 }

// floorMillis gives start + n*d, for the greatest n with which that isn't after t; of months alone, as Cassandra has it, the one that ends in the month of t.
// REQUIRES: start <= t, and d isn't negative.
func floorMillis(t, start int64, d types.DurationValue) int64 {
	rest := int64(d.Days)*dayMillis + d.Nanos/int64(time.Millisecond)
	if d.Months == 0 {
		if rest == 0 {
			return t
		}
		return t - (t-start)%rest
	}
	from, to := time.UnixMilli(start).UTC(), time.UnixMilli(t).UTC()
	n := (int64(to.Year()-from.Year())*12 + int64(to.Month()-from.Month())) / int64(d.Months)
	at := func() int64 { return shift(from, n, types.DurationValue{Months: d.Months}).UnixMilli() + n*rest }
	if rest == 0 {
		return at()
	}
	// 400 years have 146,097 days, and no number of months is further than two months from its share of them: few steps are left.
	month := 146_097 * dayMillis / 4800
	n = min(n, (t-start+2*31*dayMillis)/(int64(d.Months)*month+rest))
	for n > 0 && at() > t {
		n--
	}
	return at()
}

// floorTimeOfDay is floorTime of a time of day, ns since midnight.
func floorTimeOfDay(_ *Env, e *Expr, args [][]byte) ([]byte, error) {
	if len(args[0]) == 0 || len(args[1]) == 0 {
		return nil, nil
	}
	t := types.Int64(args[0])
	d, err := types.DecodeDuration(args[1])
	switch {
	case err != nil:
		return nil, e.Errorf("%v", err)
	case negative(d):
		return nil, e.Errorf("Negative durations are not supported by the floor function")
	case d.Months != 0 || d.Days != 0 || d.Nanos > int64(24*time.Hour):
		return nil, e.Errorf("For time values, the floor can only be computed for durations smaller that a day")
	case d.Nanos > 0:
		t -= t % d.Nanos
	}
	return types.AppendInt64(nil, t), nil
}
