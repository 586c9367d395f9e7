package eval

import (
	"math/big"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/postgres/datetime"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/types"
)

// fieldOf returns a field of value i. zone is the session's.
func fieldOf(v *Vector, i int, unit datetime.Unit, zone *time.Location) (datetime.Field, error) {
	switch {
	case v.Type.Kind == types.Date:
		return datetime.ExtractDate(v.I[i], unit)
	case v.Type.Kind == types.Time:
		return datetime.ExtractClock(v.I[i]/1000, unit)
	case v.Type.Kind == types.Duration:
		return v.Interval(i).Extract(unit)
	case v.Type.Name == Timestamp.Name:
		zone = nil
	}
	return datetime.Extract(v.I[i], unit, zone)
}

// extractFields is extract, date_part or a short form of it, by the class of its result. It asks the calendar once for
// neighbours with the same time, as the rows of a day's partition are.
func extractFields(out *Vector, args []*Vector) {
	names, v := args[0].S, args[1]
	unit, zone := remembering(datetime.UnitOf), out.Zone()
	nullsOf(out, args)
	for i, null := range out.Null {
		if null {
			continue
		}
		if i > 0 && v.Class == Ints && v.I[i] == v.I[i-1] && !out.Null[i-1] && names[i] == names[i-1] {
			out.Set(i, out, i-1)
			continue
		}
		switch f := Must(fieldOf(v, i, unit(names[i]), zone)); {
		case f.Null:
			out.Null[i] = true
		case out.Class == Floats:
			out.F[i] = f.Float()
		case f.Infinite:
			FailAs(sqlstate.FeatureNotSupported, "the %s of an infinite time is infinite, which only date_part can return", names[i])
		case out.Class == Ints:
			out.I[i] = f.Whole
		default:
			out.D[i] = decimalOfField(f)
		}
	}
}

func decimalOfField(f datetime.Field) Decimal {
	scale := int32(6)
	switch f.Of {
	case 0:
		return Decimal{small: f.Whole}
	case datetime.Day:
		return Decimal{small: f.Whole}.add(Decimal{small: f.Part}.quotient(Decimal{small: f.Of}))
	case 1000:
		scale = 3
	}
	if productFits(f.Whole, 2*f.Of) {
		return Decimal{small: f.Whole*f.Of + f.Part, scale: scale}
	}
	n := new(big.Int).Mul(big.NewInt(f.Whole), big.NewInt(f.Of))
	return decimalOf(n.Add(n, big.NewInt(f.Part)), scale)
}

func defineTimeFields() {
	for _, t := range []*types.Type{date, Timestamp, Timestamptz, clock, Interval} {
		define("extract", extractFields, decimal, text, t)
		define("date_part", extractFields, double, text, t)
		for name := range strings.FieldsSeq("year quarter month week day hour minute second") {
			define(name, func(out *Vector, args []*Vector) {
				extractFields(out, []*Vector{ValueOf(text, []byte(name)).Pick(Zeros(len(out.Null))), args[0]})
			}, bigint, t)
		}
	}
}

func defineTimeBuckets() {
	truncate := func(zone *time.Location) kernel {
		unit := remembering(datetime.UnitOf)
		return of2(func(name string, t int64) int64 { return Must(datetime.Truncate(t, unit(name), zone)) })
	}
	defineStamped("date_trunc", truncate, nil, text, nil)
	define("date_trunc", func(out *Vector, args []*Vector) {
		unit, zone := remembering(datetime.UnitOf), remembering(datetime.TruncationZoneOf)
		strict(out, args, func(i int) {
			out.I[i] = Must(datetime.Truncate(args[1].I[i], unit(args[0].S[i]), zone(args[2].S[i])))
		})
	}, Timestamptz, text, Timestamptz, text)
	define("date_trunc", of2(func(name, v string) string {
		return intervalValue(Must(intervalOf(v).Truncate(Must(datetime.UnitOf(name)))))
	}), Interval, text, Interval)

	bin := of3(func(stride string, t, origin int64) int64 { return Must(datetime.Bin(intervalOf(stride), t, origin)) })
	start := func(out *Vector, args []*Vector) {
		nullsOf(out, args)
		var text string
		var width datetime.Interval
		for i, null := range out.Null {
			if null {
				continue
			}
			if text == "" || args[0].S[i] != text {
				text, width = args[0].S[i], intervalOf(args[0].S[i])
			}
			_, out.I[i] = bucket(width, args[1].I[i])
		}
	}
	for _, t := range []*types.Type{Timestamp, Timestamptz} {
		define("date_bin", bin, t, Interval, t, t)
		define("time_bucket", start, t, Interval, t)
	}
	define("time_bucket", func(out *Vector, args []*Vector) {
		zone := remembering(datetime.ZoneOf)
		strict(out, args, func(i int) { out.I[i] = zonedBucket(intervalOf(args[0].S[i]), args[1].I[i], zone(args[2].S[i])) })
	}, Timestamptz, Interval, Timestamptz, text)
	define("time_bucket", of2(integerBucket), bigint, bigint, bigint)
	defineStamped("date_diff", func(zone *time.Location) kernel {
		unit := remembering(datetime.UnitOf)
		return of3(func(name string, a, b int64) int64 {
			width := Must(unit(name).Length())
			if width.Micros == 0 {
				a, b = datetime.WallOf(a, zone), datetime.WallOf(b, zone)
			}
			from, _ := bucket(width, a)
			to, _ := bucket(width, b)
			return subtractInts(to, from)
		})
	}, bigint, text, nil, nil)
}
