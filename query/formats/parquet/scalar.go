package parquet

import (
	"encoding/binary"
	"math"
	"math/big"
	"slices"
	"time"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Instant is the type of timestamps that are finer than CQL's milliseconds. DecodeInstant reads its values:
//
//	seconds since 1970:8 nanoseconds:4
var Instant = &types.Type{Kind: types.Custom, Name: "instant"}

// DecodeInstant reads a value of Instant.
func DecodeInstant(v []byte) time.Time {
	return time.Unix(types.Int64(v[:8]), int64(types.Int32(v[8:]))).UTC()
}

func appendInstant(dst []byte, t time.Time) []byte {
	return types.AppendInt32(types.AppendInt64(dst, t.Unix()), int32(t.Nanosecond()))
}

// encoder appends the CQL form of a value in Parquet's PLAIN form. It returns nil for a value that its type excludes.
type encoder func(dst, plain []byte) []byte

// scalarOf returns the CQL type that holds every value of a leaf. An annotation that is unknown, or that doesn't fit
// the physical type, is ignored, as the format requires.
func scalarOf(e *element) (*types.Type, encoder) {
	switch e.physical {
	case physicalBoolean:
		return types.BooleanType, appendSame
	case physicalFloat:
		return types.FloatType, appendReversed
	case physicalDouble:
		return types.DoubleType, appendReversed
	case physicalInt96:
		return Instant, appendInt96
	case physicalInt32, physicalInt64:
		return integerOf(e)
	}
	fixed := func(length int64) bool { return e.physical == physicalFixed && e.length == length }
	switch a := e.annotation; {
	case a.kind == logicalString, a.kind == logicalEnum, a.kind == logicalJSON:
		return types.VarcharType, appendSame
	case a.kind == logicalDecimal:
		return types.DecimalType, func(dst, v []byte) []byte {
			if len(v) > types.MaxVarintBytes {
				return nil
			}
			return types.AppendDecimal(dst, types.DecimalValue{Unscaled: types.DecodeVarint(v), Scale: int32(a.scale)})
		}
	case a.kind == logicalUUID && fixed(16):
		return types.UUIDType, appendSame
	case a.kind == logicalFloat16 && fixed(2):
		return types.FloatType, appendFloat16
	case a.kind == logicalInterval && fixed(12):
		return types.DurationType, appendInterval
	}
	return types.BlobType, appendSame
}

func integerOf(e *element) (*types.Type, encoder) {
	wide := e.physical == physicalInt64
	switch a := e.annotation; {
	case a.kind == logicalNull:
		return types.VarcharType, func(_, _ []byte) []byte { return nil }
	case a.kind == logicalDecimal:
		return types.DecimalType, func(dst, v []byte) []byte {
			return types.AppendDecimal(dst, types.DecimalValue{Unscaled: big.NewInt(signed(v)), Scale: int32(a.scale)})
		}
	case a.kind == logicalDate && !wide:
		return types.DateType, func(dst, v []byte) []byte {
			return types.AppendUint32(dst, uint32(signed(v))^types.DateCenter)
		}
	case a.kind == logicalTime && a.unit > 0:
		return types.TimeType, func(dst, v []byte) []byte {
			if n := signed(v); n >= 0 && n <= int64(24*time.Hour)/a.unit {
				return types.AppendInt64(dst, n*a.unit)
			}
			return nil
		}
	case a.kind == logicalTimestamp && wide && a.unit == 1e6:
		return types.TimestampType, appendReversed
	case a.kind == logicalTimestamp && wide && a.unit > 0:
		return Instant, func(dst, v []byte) []byte {
			n, perSecond := signed(v), 1e9/a.unit
			return appendInstant(dst, time.Unix(n/perSecond, n%perSecond*a.unit))
		}
	case wide && a.unsigned:
		return types.VarintType, func(dst, v []byte) []byte {
			return types.AppendVarint(dst, new(big.Int).SetUint64(binary.LittleEndian.Uint64(v)))
		}
	case wide:
		return types.BigintType, appendReversed
	case a.unsigned && a.bits > 16:
		return types.BigintType, func(dst, v []byte) []byte {
			return types.AppendInt64(dst, int64(binary.LittleEndian.Uint32(v)))
		}
	case a.bits == 8 && !a.unsigned:
		return types.TinyintType, narrow(1)
	case a.bits == 8, a.bits == 16 && !a.unsigned:
		return types.SmallintType, narrow(2)
	}
	return types.IntType, appendReversed
}

// signed reads an INT32 or an INT64.
func signed(v []byte) int64 {
	if len(v) == 4 {
		return int64(int32(binary.LittleEndian.Uint32(v)))
	}
	return int64(binary.LittleEndian.Uint64(v))
}

// narrow encodes an INT32 in fewer bytes.
func narrow(size int) encoder {
	limit := int64(1) << (8*size - 1)
	return func(dst, v []byte) []byte {
		if n := signed(v); n < -limit || n >= limit {
			return nil
		}
		return appendReversed(dst, v[:size])
	}
}

func appendSame(dst, v []byte) []byte { return append(dst, v...) }

func appendReversed(dst, v []byte) []byte {
	dst = append(dst, v...)
	slices.Reverse(dst[len(dst)-len(v):])
	return dst
}

// appendInt96 encodes the timestamp of Impala, Hive and Spark:
//
//	nanoseconds of the day:8 Julian day:4
//
// The sum is taken in microseconds and may wrap around, which undoes Spark's overflow in years after 287,000.
func appendInt96(dst, v []byte) []byte {
	const julian1970, microsPerDay = 2440588, 86400e6
	nanos := signed(v[:8])
	micros := (signed(v[8:])-julian1970)*microsPerDay + nanos/1e3
	return appendInstant(dst, time.UnixMicro(micros).Add(time.Duration(nanos%1e3)))
}

// appendFloat16 widens a half-precision number:
//
//	sign:1 exponent:5 fraction:10 (bits)
func appendFloat16(dst, v []byte) []byte {
	half := binary.LittleEndian.Uint16(v)
	exponent, fraction := int(half>>10&31), float64(half&1023)
	f := math.Ldexp(1024+fraction, exponent-25)
	switch {
	case exponent == 0:
		f = math.Ldexp(fraction, -24)
	case exponent == 31 && fraction == 0:
		f = math.Inf(1)
	case exponent == 31:
		return types.AppendFloat(dst, float32(types.NaN))
	}
	if half>>15 == 1 {
		f = -f
	}
	return types.AppendFloat(dst, float32(f))
}

// appendInterval encodes an interval as a duration:
//
//	months:4 days:4 milliseconds:4
func appendInterval(dst, v []byte) []byte {
	months, days := signed(v[:4]), signed(v[4:8])
	if months < 0 || days < 0 {
		return nil
	}
	nanos := int64(binary.LittleEndian.Uint32(v[8:])) * 1e6
	return types.AppendDuration(dst, types.DurationValue{Months: int32(months), Days: int32(days), Nanos: nanos})
}
