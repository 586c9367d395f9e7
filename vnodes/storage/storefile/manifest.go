package storefile

import (
	"bytes"
	"encoding/binary"
	"io"

	"github.com/cockroachdb/pebble/v2/record"
)

// ScanManifest returns the offset where a manifest's last whole record ends, as Pebble finds it, and the number from
// which WALs are replayed.
func ScanManifest(b []byte) (end int64, firstLog uint64) {
	r := record.NewReader(bytes.NewReader(b), 0)
	for {
		rec, err := r.Next()
		if err != nil {
			return end, firstLog
		}
		edit, err := io.ReadAll(rec)
		if err != nil {
			return end, firstLog
		}
		end, firstLog = r.Offset(), max(firstLog, firstUnflushedLog(edit))
	}
}

// firstUnflushedLog returns the MinUnflushedLogNum of one of Pebble's version edits, or 0. Pebble's decoder is internal.
// An edit begins with two optional fields:
//
//	| 1 | length uvarint | name of the comparer |    | 2 | MinUnflushedLogNum uvarint |
func firstUnflushedLog(edit []byte) (number uint64) {
	if rest, ok := bytes.CutPrefix(edit, []byte{1}); ok {
		length, n := binary.Uvarint(rest)
		if n <= 0 || length > uint64(len(rest)-n) {
			return 0
		}
		edit = rest[n+int(length):]
	}
	if rest, ok := bytes.CutPrefix(edit, []byte{2}); ok {
		number, _ = binary.Uvarint(rest)
	}
	return number
}
