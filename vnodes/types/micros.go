package types

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// A timestamp column of a database counts microseconds since 1970. CQL has no such type, so the column is a variant of
// bigint.
//
// Invariants:
//  1. The type has the output of a bigint.
//  2. ParseText and FromJSON accept a time as well as a number of microseconds.
//  3. The largest and the smallest value are infinity and -infinity.

// The types of a database's timestamp columns.
var (
	MicrosType     = &Type{Kind: Bigint, variant: instantMicros} // timestamp with time zone
	WallMicrosType = &Type{Kind: Bigint, variant: wallMicros}    // timestamp without time zone, counted as if in UTC
)

// IsMicros reports whether t is MicrosType or WallMicrosType.
func (t *Type) IsMicros() bool { return t.variant == instantMicros || t.variant == wallMicros }

// IsWallMicros reports whether t is WallMicrosType.
func (t *Type) IsWallMicros() bool { return t.variant == wallMicros }

// HasMicros reports whether IsMicros holds for t or for a type inside it.
func (t *Type) HasMicros() bool {
	return t.IsMicros() || slices.ContainsFunc(t.Elems, (*Type).HasMicros)
}

// IsInfinite reports whether a timestamp of either unit is infinity or -infinity.
func IsInfinite(n int64) bool { return n == math.MaxInt64 || n == math.MinInt64 }

// MicrosOfMillis converts a timestamp of CQL to one of a database.
func MicrosOfMillis(ms int64) (int64, error) {
	switch {
	case IsInfinite(ms):
		return ms, nil
	case ms <= math.MinInt64/1000 || ms >= math.MaxInt64/1000:
		return 0, fmt.Errorf("%w: %d milliseconds from 1970 are out of range for a timestamp", ErrValue, ms)
	}
	return ms * 1000, nil
}

// MillisOfMicros converts a timestamp of a database to one of CQL, and rounds down.
func MillisOfMicros(us int64) int64 {
	if IsInfinite(us) {
		return us
	}
	return FloorDiv(us, 1000)
}

// parseMicros reads a number of microseconds, infinity, or a time as ParseTimestamp accepts it. As in PostgreSQL,
// further digits are rounded, and a timestamp without time zone ignores an offset.
func (t *Type) parseMicros(s string) (int64, error) {
	if n, err := strconv.ParseInt(s, 10, 64); err == nil {
		return n, nil
	}
	switch {
	case strings.EqualFold(s, "infinity"):
		return math.MaxInt64, nil
	case strings.EqualFold(s, "-infinity"):
		return math.MinInt64, nil
	}
	ms, offset, nanos, ok := parseTimestamp(s)
	if !ok {
		return 0, fmt.Errorf("%w: %q is not a timestamp: expected yyyy-mm-dd[(T| )hh:mm[:ss[.ffffff]]][Z|+hhmm], "+
			"or microseconds since 1970", ErrValue, clip(s))
	}
	if !t.IsWallMicros() {
		ms -= offset
	}
	us, err := MicrosOfMillis(ms)
	return us + int64(math.RoundToEven(float64(nanos)/1000)), err
}

// AppendMicros appends a timestamp of a database as a time, such as 2024-01-02 03:04:05.123456, followed by zone.
func AppendMicros(dst []byte, us int64, zone string) []byte {
	switch us {
	case math.MaxInt64:
		return append(dst, "infinity"...)
	case math.MinInt64:
		return append(dst, "-infinity"...)
	}
	const dayMicros = dayMillis * 1000
	clock := FloorMod(us, dayMicros)
	dst = append(appendDate(dst, FloorDiv(us, dayMicros)), ' ')
	dst = append(appendClock(dst, clock/1e6), '.')
	return append(appendPadded(dst, uint64(clock%1e6), 6), zone...)
}
