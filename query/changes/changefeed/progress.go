package changefeed

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Progress gives a position where no event has one: at the start of a feed, and within its snapshot.
type Progress struct {
	Progress struct {
		Snapshot bool    `json:"snapshot"`
		Done     float64 `json:"done" doc:"the part of the snapshot that has been delivered, 0 to 1"`
	} `json:"progress"`
	Position string `json:"position"`
}

// A position within a snapshot sorts before all positions of the log:
//
//	0-CURSOR-TOKEN[KEY]-CRC
//
// CURSOR is where the log follows the snapshot. TOKEN is the last one that was delivered, as 16 hexadecimal digits
// counted from the start of the ring. In an ordered table, the next token's keys were delivered up to KEY, in
// hexadecimal. CRC is the CRC-32 of the text before it.
const snapshotPrefix = "0-"

const (
	tokenDigits = 16
	// maxPositionKey bounds the bytes of a key in a position, which has to fit into a URL.
	maxPositionKey = 1024
)

// before returns a boundary shortly before a partition. A prefix of a key sorts before that key.
func before(t *schema.Table, m *row.Mutation) vnodes.Boundary {
	switch {
	case m.Token == vnodes.MinToken:
		return vnodes.FirstBoundary
	case t.Ordered == nil || len(m.Key) < 2:
		return vnodes.Boundary{Token: m.Token - 1}
	}
	return vnodes.Boundary{Token: m.Token, Key: string(m.Key[:min(len(m.Key)-1, maxPositionKey)])}
}

func snapshotPosition(cursor string, scanned vnodes.Boundary) string {
	rest := vnodes.RangeBetween(scanned, vnodes.LastBoundary)
	text := fmt.Sprintf("%s%s-%016x%x-", snapshotPrefix, cursor, uint64(rest.Start)^1<<63, rest.After)
	return fmt.Sprintf("%s%08x", text, crc32.ChecksumIEEE([]byte(text)))
}

// parsePosition reads a position of the log, or one within a snapshot.
func (f *Feed) parsePosition(text string) (err error) {
	if parts := strings.Split(text, "-"); len(parts) == 4 && len(parts[2]) >= tokenDigits {
		offset, _ := strconv.ParseUint(parts[2][:tokenDigits], 16, 64) // the comparison below finds any damage
		key, _ := hex.DecodeString(parts[2][tokenDigits:])
		rest := vnodes.Range{Start: vnodes.Token(offset ^ 1<<63), After: string(key)}
		f.snapshot, f.scanned = true, rest.Lower()
		impossible := len(key) > 0 && (f.table.Ordered == nil || rest.Start == vnodes.MaxToken)
		if impossible || snapshotPosition(parts[1], f.scanned) != text {
			return changes.ErrNoPosition
		}
		text = parts[1]
	}
	text, had, whole := cutLayout(text)
	switch f.from, err = changes.ParseCursor(text, changes.IdentityOf(f.table)); {
	case err != nil:
		return err
	case whole != f.table.Log.WholeRows():
		return errOtherFormat
	case had.keys != f.layout.keys:
		return errOtherKeys
	}
	f.layout = had
	return nil
}

// suffix returns what follows the cursor in the feed's positions.
func (f *Feed) suffix() string {
	if f.follower == nil {
		return ""
	}
	return f.layout.String()
}

func (f *Feed) position(at changes.Cursor) []byte {
	return append(at.AppendText(nil, changes.IdentityOf(f.table)), f.suffix()...)
}

// CursorOf reads the position of an event of a table, and reports whether the event had a whole row.
func CursorOf(t *schema.Table, position string) (_ changes.Cursor, wholeRows bool, _ error) {
	text, _, wholeRows := cutLayout(position)
	cursor, err := changes.ParseCursor(text, changes.IdentityOf(t))
	return cursor, wholeRows, err
}

// SameLog reports whether two positions, each of the log or within a snapshot, are of one change log.
func SameLog(a, b string) bool {
	logOf := func(position string) (changes.Identity, error) {
		cursor, _, _ := strings.Cut(strings.TrimPrefix(position, snapshotPrefix), "-")
		cursor, _, _ = cutLayout(cursor)
		_, log, err := changes.SplitCursor(cursor)
		return log, err
	}
	first, errFirst := logOf(a)
	second, errSecond := logOf(b)
	return errFirst == nil && errSecond == nil && first == second
}

// sendProgress sends a Progress line, if the consumer has asked for them.
func (f *Feed) sendProgress(sink Sink) error {
	if !f.progress {
		return nil
	}
	line := Progress{Position: string(f.position(f.from))}
	if f.snapshot {
		line.Progress.Snapshot, line.Progress.Done = true, float64(f.scanned.Token)/(1<<64)+0.5
		line.Position = snapshotPosition(line.Position, f.scanned)
	}
	text, _ := json.Marshal(line) // plain values
	return sink.Write(Line{Kind: KindProgress, Position: []byte(line.Position), JSON: text})
}
