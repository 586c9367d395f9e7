//go:build cgo

package storage

import "github.com/cockroachdb/pebble/v2"

// arenaOf finds nothing: with cgo Pebble frees a memtable's memory by hand, so only Pebble may read it.
func arenaOf(*pebble.DB) arena { return arena{} }
