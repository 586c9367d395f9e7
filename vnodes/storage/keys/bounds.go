package keys

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"
)

// EarlierEnd returns the earlier of an end (nil: none) and a key.
func EarlierEnd(end, key []byte) []byte {
	if end == nil || bytes.Compare(key, end) < 0 {
		return key
	}
	return end
}

// EntriesWith returns the keys of the entries with a prefix.
func EntriesWith(space byte, prefix string) pebble.KeyRange {
	start := AppendSystem(nil, space, prefix)
	end := bytes.Clone(start)
	for end[len(end)-1] == 0xFF {
		end = end[:len(end)-1]
	}
	end[len(end)-1]++
	return pebble.KeyRange{Start: start, End: end}
}
