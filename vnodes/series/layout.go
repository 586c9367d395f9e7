package series

import (
	"encoding/binary"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Layout is what the encoder has to know of a table. Immutable.
type Layout struct {
	Time types.Kind // of the first clustering column: Timestamp, Bigint or Timeuuid
	Desc bool       // the time's clustering order
	// Columns is a hint for the encoding. The values of other columns are kept as bytes, and have no rollups.
	Columns map[row.ColumnID]types.Kind
	Step    int64 // of the rollups, in ticks; 0: one rollup for each chunk
	// Extended gives full chunks version 2, which is smaller.
	Extended bool
}

// Piece is some consecutive rows of one series: a chunk's bytes, or else rows.
type Piece struct {
	Chunk []byte
	Rows  []row.Entry
}

// A clustering key begins with a marker and eight bytes that are ordered as the time is (types/key.go). These eight
// bytes are the key's time word. The rest of the key is its suffix.
const (
	timeBytes  = 9
	timeMarker = 0x20

	timeuuidEpoch    = 0x01B21DD213814000 // 1970, in 100 ns since 1582
	timeuuidVersion  = 1 << 60
	timeuuidPerMilli = 10_000
)

// order is how time words are stored.
type order struct{ timeuuid, desc bool }

func (l *Layout) order() order { return order{l.Time == types.Timeuuid, l.Desc} }

func (o order) word(clustering []byte) (word int64, ok bool) {
	if len(clustering) < timeBytes {
		return 0, false
	}
	marker, bits := clustering[0], binary.BigEndian.Uint64(clustering[1:])
	if o.desc {
		marker, bits = ^marker, ^bits
	}
	if !o.timeuuid {
		bits ^= 1 << 63
	}
	return int64(bits), marker == timeMarker
}

func (o order) appendWord(dst []byte, word int64) []byte {
	marker, bits := byte(timeMarker), uint64(word)
	if !o.timeuuid {
		bits ^= 1 << 63
	}
	if o.desc {
		marker, bits = ^marker, ^bits
	}
	return binary.BigEndian.AppendUint64(append(dst, marker), bits)
}

func (o order) tick(word int64) int64 {
	if o.timeuuid {
		return types.FloorDiv(word&(timeuuidVersion-1)-timeuuidEpoch, timeuuidPerMilli)
	}
	return word
}

// TimeOf returns the time of an encoded clustering key, in ticks. A tick is the unit of a bigint, and else a
// millisecond. It reports false for the empty value.
func (l *Layout) TimeOf(clustering []byte) (tick int64, ok bool) {
	word, ok := l.order().word(clustering)
	return l.order().tick(word), ok
}

// AppendTime appends the bound between the clustering keys of a tick and those that are stored before them.
func (l *Layout) AppendTime(dst []byte, tick int64) []byte {
	if l.Time != types.Timeuuid {
		return l.order().appendWord(dst, tick)
	}
	const least, most = -timeuuidEpoch/timeuuidPerMilli - 1, (timeuuidVersion-timeuuidEpoch)/timeuuidPerMilli + 1
	word := timeuuidVersion + timeuuidEpoch + min(max(tick, least), most)*timeuuidPerMilli
	if l.Desc {
		word += timeuuidPerMilli - 1
	}
	return l.order().appendWord(dst, word)
}
