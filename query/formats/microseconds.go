package formats

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Microseconds stands for types.MicrosType in files. CQL shows that type as a bigint, but files hold dates.
var Microseconds = &types.Type{Kind: types.Timestamp, Name: "microseconds"}

// The types of a database's array of timestamps, in files and as it is stored.
var (
	microsecondsList = types.NewStoredArray(Microseconds)
	storedMicrosList = types.NewStoredArray(types.MicrosType)
)

// FileType returns the type with which files hold a column, given its type in CQL and its declared SQL type.
func FileType(t *types.Type, sqlType string) *types.Type {
	switch t = t.DeclaredAs(sqlType); {
	case sqlType == "json" || sqlType == "jsonb":
		return JSONText
	case t.IsMicros():
		return Microseconds
	case t.HasMicros():
		return microsecondsList
	}
	return t
}

// storedType undoes FileType for timestamps. The methods of package types would take Microseconds for milliseconds.
func storedType(t *types.Type) *types.Type {
	switch t {
	case Microseconds:
		return types.MicrosType
	case microsecondsList:
		return storedMicrosList
	}
	return t
}

// parseMicroseconds reads a value as a timestamp is read, and adds the digits below a millisecond.
func (r *Reading) parseMicroseconds(text string, quoted bool) ([]byte, error) {
	trimmed := strings.TrimSpace(text)
	switch strings.ToLower(trimmed) {
	case "infinity":
		return types.AppendInt64(nil, math.MaxInt64), nil
	case "-infinity":
		return types.AppendInt64(nil, math.MinInt64), nil
	}
	coarse := *r
	coarse.Type = types.TimestampType
	v, err := coarse.Parse(text, quoted)
	if len(v) == 0 || err != nil {
		return nil, err
	}
	rest, _ := strconv.Atoi((fractionOf(trimmed) + "000000")[3:6]) // digits
	t := types.DecodeTimestamp(v).Add(time.Duration(rest) * time.Microsecond)
	if isCount(trimmed) {
		t, _ = r.Count.at(trimmed) // Parse has accepted it
	}
	return appendMicroseconds(nil, t)
}

func appendMicroseconds(dst []byte, t time.Time) ([]byte, error) {
	if t.Before(time.UnixMicro(math.MinInt64)) || t.After(time.UnixMicro(math.MaxInt64)) {
		return nil, fmt.Errorf("the year %d is out of range for a timestamp", t.Year())
	}
	return types.AppendInt64(dst, t.UnixMicro()), nil
}

// appendMicrosecondsList appends an array of timestamps, each between quotes.
func appendMicrosecondsList(dst, v []byte, quote byte) []byte {
	dst = append(dst, '[')
	for it := microsecondsList.Elements(v); it.Next(); {
		if it.Index() > 0 {
			dst = append(dst, ", "...)
		}
		if it.Value() == nil {
			dst = append(dst, "null"...)
			continue
		}
		dst = append(AppendField(append(dst, quote), Microseconds, it.Value()), quote)
	}
	return append(dst, ']')
}
