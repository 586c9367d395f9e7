package changefeed

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/vnodes"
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
//	0-CURSOR-TOKEN-CRC
//
// CURSOR is where the log follows the snapshot. TOKEN is the last one that was delivered, as 16 hexadecimal digits
// counted from the start of the ring. CRC is the CRC-32 of the text before it.
const snapshotPrefix = "0-"

func snapshotPosition(cursor string, scanned vnodes.Token) string {
	text := fmt.Sprintf("%s%s-%016x-", snapshotPrefix, cursor, uint64(scanned)^1<<63)
	return fmt.Sprintf("%s%08x", text, crc32.ChecksumIEEE([]byte(text)))
}

// parsePosition reads a position of the log, or one within a snapshot.
func (f *Feed) parsePosition(text string) (err error) {
	if parts := strings.Split(text, "-"); len(parts) == 4 {
		offset, _ := strconv.ParseUint(parts[2], 16, 64) // the comparison below finds any damage
		f.snapshot, f.scanned = true, vnodes.Token(offset^1<<63)
		if snapshotPosition(parts[1], f.scanned) != text {
			return changes.ErrNoPosition
		}
		text = parts[1]
	}
	f.from, err = changes.ParseCursor(text, changes.IdentityOf(f.table))
	return err
}

// sendProgress sends a Progress line, if the consumer has asked for them.
func (f *Feed) sendProgress(sink Sink) error {
	if !f.progress {
		return nil
	}
	line := Progress{Position: string(f.from.AppendText(nil, changes.IdentityOf(f.table)))}
	if f.snapshot {
		line.Progress.Snapshot, line.Progress.Done = true, float64(f.scanned)/(1<<64)+0.5
		line.Position = snapshotPosition(line.Position, f.scanned)
	}
	text, _ := json.Marshal(line) // plain values
	return sink.Write(Line{Kind: KindProgress, Position: []byte(line.Position), JSON: text})
}
