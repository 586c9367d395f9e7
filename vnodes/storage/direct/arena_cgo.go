//go:build cgo || race

package direct

import "github.com/cockroachdb/pebble/v2"

// findReadState finds nothing: with cgo Pebble frees a memtable's memory by hand, so only Pebble may read it. The race
// detector, which needs no cgo on macOS, would report the reads beside Pebble's writes.
func findReadState(*pebble.DB) *readState { return nil }
