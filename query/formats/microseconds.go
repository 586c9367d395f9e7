package formats

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Microseconds is the type of a database's timestamp column, whose values a client sends and receives as a bigint of
// microseconds since 1970. Files hold dates.
var Microseconds = &types.Type{Kind: types.Timestamp, Name: "microseconds"}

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

func appendMicrosecondsText(dst, v []byte) []byte {
	switch n := types.Int64(v); n {
	case math.MaxInt64:
		return append(dst, "infinity"...)
	case math.MinInt64:
		return append(dst, "-infinity"...)
	default:
		return time.UnixMicro(n).UTC().AppendFormat(dst, "2006-01-02 15:04:05.000000-0700")
	}
}
