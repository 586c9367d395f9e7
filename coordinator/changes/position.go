package changes

import (
	"cmp"
	"encoding/base32"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Position is a place in the order of a log. A change has the time of its id, unless it came late.
//
//	| time i64 | row.ChangeID |      (big-endian, so the bytes sort like the positions)
type Position struct {
	Time int64 // microseconds
	ID   row.ChangeID
}

const positionBytes = 8 + row.ChangeIDBytes

// onTime is the position of a change that is not late.
func onTime(id row.ChangeID) Position { return Position{id.Time, id} }

// EndOf is the last position of a time.
func EndOf(time int64) Position {
	return onTime(row.ChangeID{Time: time, Node: math.MaxUint32, Seq: math.MaxUint32})
}

// Compare orders positions.
func (p Position) Compare(o Position) int {
	if p.Time != o.Time {
		return cmp.Compare(p.Time, o.Time)
	}
	return p.ID.Compare(o.ID)
}

func (p Position) after(o Position) bool { return p.Compare(o) > 0 }

func earlier(a, b Position) Position {
	if a.after(b) {
		return b
	}
	return a
}

// Complete returns the latest time all of whose positions are at or before p.
func (p Position) Complete() int64 {
	if p == EndOf(p.Time) {
		return p.Time
	}
	return p.Time - 1
}

// lastID returns the highest id that is on time at or before p.
func (p Position) lastID() row.ChangeID {
	if p.ID.Time == p.Time {
		return p.ID
	}
	return EndOf(p.Time - 1).ID
}

// previous returns a position before p, with no change between the two.
func (p Position) previous() Position {
	switch {
	case p.ID.Seq > 0:
		p.ID.Seq--
	case p.ID.Node > 0:
		p.ID.Node, p.ID.Seq = p.ID.Node-1, math.MaxUint32
	default:
		p.ID = EndOf(p.ID.Time - 1).ID
	}
	return p
}

func (p Position) append(dst []byte) []byte {
	return p.ID.Append(binary.BigEndian.AppendUint64(dst, uint64(p.Time)))
}

func readPosition(b []byte) Position {
	return Position{int64(binary.BigEndian.Uint64(b)), row.ReadChangeID(b[8:])}
}

// Cursor is where a consumer resumes: after the event with the number Part of the change at Position.
type Cursor struct {
	Position
	Part uint32
}

// The Parts of a cursor behind all events of a change.
const (
	WholeChange = math.MaxUint32
	// WholeTruncation says that the only event was that of a TRUNCATE, which otherwise is part 0.
	WholeTruncation = WholeChange - 1
)

// A cursor's text is base32 with an alphabet that keeps the order, so consumers can compare texts:
//
//	| version u8 = 1 | the log's identity u64 | Position | part u32 | CRC-32 of all that |
const (
	cursorVersion = 1
	cursorBytes   = 1 + 8 + positionBytes + 4 + 4
)

// CursorLength is the length of a cursor's text.
const CursorLength = (8*cursorBytes + 4) / 5

var cursorText = base32.NewEncoding("0123456789abcdefghijklmnopqrstuv").WithPadding(base32.NoPadding)

// Errors of ParseCursor.
var (
	ErrNoPosition = errors.New("the position is damaged, or was not made by nodedb")
	ErrOtherLog   = errors.New("the position belongs to another change log: that of another table or cluster, " +
		"that of a table that was renamed, or one that was deleted by DROP TABLE or cdc = false")
)

// Identity tells a table's log from all others, also from those of a restored table.
type Identity uint64

// IdentityOf returns the identity of a table's log.
func IdentityOf(t *schema.Table) Identity {
	b := binary.BigEndian.AppendUint32(t.ID[:len(t.ID):len(t.ID)], uint32(t.Log.Storage))
	return Identity(xxhash.Sum64(binary.BigEndian.AppendUint64(b, uint64(t.Log.Began))))
}

// AppendText appends the cursor's text.
func (c Cursor) AppendText(dst []byte, log Identity) []byte {
	var room [cursorBytes]byte
	b := binary.BigEndian.AppendUint64(append(room[:0], cursorVersion), uint64(log))
	b = binary.BigEndian.AppendUint32(c.append(b), c.Part)
	return cursorText.AppendEncode(dst, binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b)))
}

// ParseCursor reads what AppendText wrote for the same log.
func ParseCursor(text string, log Identity) (Cursor, error) {
	c, found, err := SplitCursor(text)
	if err == nil && found != log {
		return Cursor{}, ErrOtherLog
	}
	return c, err
}

// SplitCursor reads what AppendText wrote for any log.
func SplitCursor(text string) (Cursor, Identity, error) {
	const summed = cursorBytes - 4
	b, err := cursorText.DecodeString(text)
	if err != nil || len(b) != cursorBytes || b[0] != cursorVersion {
		return Cursor{}, 0, ErrNoPosition
	}
	if crc32.ChecksumIEEE(b[:summed]) != binary.BigEndian.Uint32(b[summed:]) {
		return Cursor{}, 0, ErrNoPosition
	}
	c := Cursor{readPosition(b[9:]), binary.BigEndian.Uint32(b[9+positionBytes:])}
	if c.ID.Time <= 0 || c.ID.Time > c.Time {
		return Cursor{}, 0, ErrNoPosition
	}
	return c, Identity(binary.BigEndian.Uint64(b[1:])), nil
}
