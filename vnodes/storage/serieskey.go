package storage

import (
	"encoding/binary"
	"math"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

// The keys of a series table. They fit the comparer as a row's key does (keys/keys.go), with an area in the place of the token
// and the series' name in the place of the partition key. Numbers are big-endian, with the sign bit flipped.
//
//	| storage u32 | area i64 | name, escaped | 0x00 0x01 | marker u8 | suffix |        name: | token i64 | partition key |
//
//	area         name  marker  suffix               value
//	areaLog      none  4       sequence u64         a head entry: series.Batch.AppendEntry
//	areaHeaders  yes   1       none                 the partition's header, as merge operands
//	areaSmall    yes   4       number u64           a small chunk: series.Encoder.AppendSmall
//	a period     yes   4       last clustering key  a long chunk: series.Chunk
//	a window     yes   4       last clustering key  a full chunk: series.Chunk
//
// A window's area is its number, negated if the time descends. So a series' full chunks are in clustering order, and
// the windows that retention drops are one span of keys. The same holds for periods, which have 32 windows each.
const (
	markerValue = 0x04

	firstWindow area = -1 << 62
	lastWindow  area = 1 << 62

	periodBits       = 5
	periodZero  area = -3 << 61
	firstPeriod      = periodZero + firstWindow>>periodBits

	areaLog     area = math.MinInt64 + 1
	areaHeaders area = math.MinInt64 + 2
	areaSmall   area = math.MinInt64 + 3
)

// area is a part of a series table's keys.
type area int64

// windowAt is the area of a time's window.
func windowAt(d *series.Definition, time int64) area {
	window := min(max(area(d.WindowOf(time)), firstWindow), lastWindow)
	if d.Desc {
		return -window
	}
	return window
}

// period is the area of a window's period.
func (a area) period() area { return periodZero + a>>periodBits }

// windowsOf returns the first and the last area that may have rows of a span.
func windowsOf(d *series.Definition, in series.Span) (first, last area) {
	if in.End == nil {
		return windowAt(d, d.TimeAt(in.Start)), lastWindow
	}
	return windowAt(d, d.TimeAt(in.Start)), windowAt(d, d.TimeAt(in.End))
}

// areasBefore returns the bounds of the keys of all periods, and of all windows, that end by a time.
func areasBefore(id row.StorageID, d *series.Definition, time int64) [2]pebble.KeyRange {
	between := func(first, end area) pebble.KeyRange {
		return pebble.KeyRange{Start: appendArea(nil, id, first), End: appendArea(nil, id, end)}
	}
	later := windowAt(d, time)
	if d.Desc {
		return [2]pebble.KeyRange{between(later.period()+1, lastWindow.period()+1), between(later+1, lastWindow+1)}
	}
	return [2]pebble.KeyRange{between(firstPeriod, later.period()), between(firstWindow, later)}
}

// appendArea appends what all keys of an area begin with.
func appendArea(dst []byte, id row.StorageID, a area) []byte {
	return keys.AppendToken(dst, id, vnodes.Token(a))
}

// areaOf is the area of a key that has one.
func areaOf(key []byte) area {
	return area(binary.BigEndian.Uint64(key[keys.StorageBytes:]) ^ keys.SignBit)
}

// appendName appends what follows the area in all keys of a series, up to the marker.
func appendName(dst []byte, name series.Name) []byte {
	var token [keys.TokenBytes]byte
	binary.BigEndian.PutUint64(token[:], uint64(name.Token)^keys.SignBit)
	return append(appendEscaped(appendEscaped(dst, token[:]), name.Key), keys.Terminator...)
}

func appendEscaped(dst, b []byte) []byte {
	for _, c := range b {
		if dst = append(dst, c); c == 0 {
			dst = append(dst, keys.EscapeByte)
		}
	}
	return dst
}

// appendSeriesPrefix appends the part that all keys of a series share in an area.
func appendSeriesPrefix(dst []byte, id row.StorageID, a area, name series.Name) []byte {
	return appendName(appendArea(dst, id, a), name)
}

// parseName reads a key's series into room, which it returns. It reports false if the key names none.
func parseName(room, key []byte) (name series.Name, _ []byte, ok bool) {
	_, room, n := keys.Parse(room[:0], key)
	if n == 0 || len(room) < keys.TokenBytes {
		return name, room, false
	}
	return series.Name{Token: vnodes.Token(binary.BigEndian.Uint64(room) ^ keys.SignBit), Key: room[keys.TokenBytes:]}, room, true
}

// tokenIn is the token of the partition that a key of a table belongs to.
func (t *table) tokenIn(key []byte) vnodes.Token {
	if t.series != nil {
		name, _, _ := parseName(nil, key)
		return name.Token
	}
	token, _, _ := keys.Parse(nil, key)
	return token
}

// appendHeaderPrefix appends what stands before the marker in the key of a partition's header.
func (t *table) appendHeaderPrefix(dst []byte, token vnodes.Token, key []byte) []byte {
	if t.series != nil {
		return appendSeriesPrefix(dst, t.id, areaHeaders, series.Name{Token: token, Key: key})
	}
	return keys.AppendPrefix(dst, t.id, token, key)
}

func appendLogKey(dst []byte, id row.StorageID, sequence uint64) []byte {
	dst = append(append(appendArea(dst, id, areaLog), keys.Terminator...), markerValue)
	return binary.BigEndian.AppendUint64(dst, sequence)
}

// areaBounds returns the bounds of the tokens (Start, End] in an area. The range does not wrap.
func areaBounds(id row.StorageID, a area, r vnodes.Range) (lower, upper []byte) {
	lower = appendSeriesPrefix(nil, id, a, series.Name{Token: r.Start + 1})
	if r.End == vnodes.MaxToken {
		return lower, appendArea(nil, id, a+1)
	}
	return lower, appendSeriesPrefix(nil, id, a, series.Name{Token: r.End + 1})
}

// checkSeriesEntry checks all bytes of a chunk or a head entry, and its stored sums. Other entries pass.
func checkSeriesEntry(key, value []byte) error {
	if n := keys.Split(key); n == len(key) || key[n] != markerValue {
		return nil
	}
	switch areaOf(key) {
	case areaLog:
		_, err := series.DecodeEntry(keys.TableOf(key), value)
		return err
	case areaSmall:
		return series.VerifySmall(value)
	}
	var c series.Chunk
	if err := c.Open(value); err != nil {
		return err
	}
	return c.Verify()
}
