package storage

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/record"

	"github.com/nodedb/nodedb/vnodes/storage/direct"
)

func manifestName(number uint64) string { return fmt.Sprintf("MANIFEST-%06d", number) }

// manifestNumber reads a manifest's number from its name.
func manifestNumber(name string) (number uint64, ok bool) {
	digits, ok := strings.CutPrefix(name, "MANIFEST-")
	if !ok {
		return 0, false
	}
	number, err := strconv.ParseUint(digits, 10, 64)
	return number, err == nil
}

// manifestFiles returns the sizes that a locked store's manifest gives its SSTables, and the data files that are missing.
func manifestFiles(o *Options) (sizes map[string]int64, missing []string, err error) {
	needed, sizes, err := direct.LiveFiles(o.Dir, inspectionOptions(withoutLogs{o.FS}))
	if err != nil {
		return nil, nil, err
	}
	names, err := o.FS.List(o.Dir)
	if err != nil {
		return nil, nil, err
	}
	slices.Sort(names)
	return sizes, slices.DeleteFunc(needed, func(name string) bool {
		_, found := slices.BinarySearch(names, name)
		return found
	}), nil
}

// lacksSSTable reports whether an SSTable is missing or has the wrong size. Pebble does not mark that as corruption.
func lacksSSTable(o *Options) bool {
	if o.scrubbing || o.Still { // such a store opens without that check
		return false
	}
	sizes, missing, _ := manifestFiles(o) // the caller has an error to report already
	for name, size := range sizes {
		if info, err := o.FS.Stat(o.FS.PathJoin(o.Dir, name)); err == nil && info.Size() != size {
			return true
		}
	}
	return len(missing) > 0
}

// scanManifest returns the offset where a manifest's last whole record ends, as Pebble finds it, and the number from
// which WALs are replayed.
func scanManifest(b []byte) (end int64, firstLog uint64) {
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
