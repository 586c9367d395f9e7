package seriesstore

import (
	"encoding/binary"
	"math"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

// The keys of a series table. They fit the comparer as a row's key does (package keys), with an area in the place of the token
// and the series' name in the place of the partition key. Numbers are big-endian, with the sign bit flipped.
//
//	| storage u32 | area i64 | name, escaped | 0x00 0x01 | marker u8 | suffix |        name: | token i64 | partition key |
//
//	area         name  marker  suffix               value
//	AreaLog      none  4       sequence u64         a head entry: series.Batch.AppendEntry
//	AreaHeaders  yes   1       none                 the partition's header, as merge operands
//	AreaSmall    yes   4       number u64           a small chunk: series.Encoder.AppendSmall
//	a period     yes   4       last clustering key  a long chunk: series.Chunk
//	a window     yes   4       last clustering key  a full chunk: series.Chunk
//
// A window's area is its number, negated if the time descends. So a series' full chunks are in clustering order, and
// the windows that retention drops are one span of keys. The same holds for periods, which have 32 windows each.
const (
	markerValue = 0x04

	// FirstWindow and lastWindow bound the windows. The periods, from FirstPeriod on, precede them.
	FirstWindow Area = -1 << 62
	lastWindow  Area = 1 << 62

	periodBits       = 5
	periodZero  Area = -3 << 61
	FirstPeriod      = periodZero + FirstWindow>>periodBits

	// AreaLog and the next two precede all periods.
	AreaLog     Area = math.MinInt64 + 1
	AreaHeaders Area = math.MinInt64 + 2
	AreaSmall   Area = math.MinInt64 + 3
)

// everyToken is the whole ring.
var everyToken = vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}

// Area is a part of a series table's keys.
type Area int64

// WindowAt is the area of a time's window.
func WindowAt(d *series.Definition, time int64) Area {
	window := min(max(Area(d.WindowOf(time)), FirstWindow), lastWindow)
	if d.Desc {
		return -window
	}
	return window
}

// Period is the area of a window's period.
func (a Area) Period() Area { return periodZero + a>>periodBits }

// windowsOf returns the first and the last area that may have rows of a span.
func windowsOf(d *series.Definition, in series.Span) (first, last Area) {
	if in.End == nil {
		return WindowAt(d, d.TimeAt(in.Start)), lastWindow
	}
	return WindowAt(d, d.TimeAt(in.Start)), WindowAt(d, d.TimeAt(in.End))
}

// AreasBefore returns the bounds of the keys of all periods, and of all windows, that end by a time.
func AreasBefore(id row.StorageID, d *series.Definition, time int64) [2]pebble.KeyRange {
	between := func(first, end Area) pebble.KeyRange {
		return pebble.KeyRange{Start: AppendArea(nil, id, first), End: AppendArea(nil, id, end)}
	}
	later := WindowAt(d, time)
	if d.Desc {
		return [2]pebble.KeyRange{between(later.Period()+1, lastWindow.Period()+1), between(later+1, lastWindow+1)}
	}
	return [2]pebble.KeyRange{between(FirstPeriod, later.Period()), between(FirstWindow, later)}
}

// AppendArea appends what all keys of an area begin with.
func AppendArea(dst []byte, id row.StorageID, a Area) []byte {
	return keys.AppendToken(dst, id, vnodes.Token(a))
}

// AreaOf is the area of a key that has one.
func AreaOf(key []byte) Area {
	return Area(binary.BigEndian.Uint64(key[keys.StorageBytes:]) ^ keys.SignBit)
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

// AppendSeriesPrefix appends the part that all keys of a series share in an area.
func AppendSeriesPrefix(dst []byte, id row.StorageID, a Area, name series.Name) []byte {
	return appendName(AppendArea(dst, id, a), name)
}

// ParseName reads a key's series into room, which it returns. It reports false if the key names none.
func ParseName(room, key []byte) (name series.Name, _ []byte, ok bool) {
	_, room, n := keys.Parse(room[:0], key)
	if n == 0 || len(room) < keys.TokenBytes {
		return name, room, false
	}
	return series.Name{Token: vnodes.Token(binary.BigEndian.Uint64(room) ^ keys.SignBit), Key: room[keys.TokenBytes:]}, room, true
}

// AppendLogKey appends the key of an entry of a table's log.
func AppendLogKey(dst []byte, id row.StorageID, sequence uint64) []byte {
	dst = append(append(AppendArea(dst, id, AreaLog), keys.Terminator...), markerValue)
	return binary.BigEndian.AppendUint64(dst, sequence)
}

// AreaBounds returns the bounds of the tokens (Start, End] in an area. The range does not wrap.
func AreaBounds(id row.StorageID, a Area, r vnodes.Range) (lower, upper []byte) {
	lower = AppendSeriesPrefix(nil, id, a, series.Name{Token: r.Start + 1})
	if r.End == vnodes.MaxToken {
		return lower, AppendArea(nil, id, a+1)
	}
	return lower, AppendSeriesPrefix(nil, id, a, series.Name{Token: r.End + 1})
}

// CheckEntry checks all bytes of a chunk or a head entry, and its stored sums. Other entries pass.
func CheckEntry(key, value []byte) error {
	if n := keys.Split(key); n == len(key) || key[n] != markerValue {
		return nil
	}
	switch AreaOf(key) {
	case AreaLog:
		_, err := series.DecodeEntry(keys.TableOf(key), value)
		return err
	case AreaSmall:
		return series.VerifySmall(value)
	}
	var c series.Chunk
	if err := c.Open(value); err != nil {
		return err
	}
	return c.Verify()
}
