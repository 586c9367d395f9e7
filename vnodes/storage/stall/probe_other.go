//go:build !linux

package stall

import "github.com/cockroachdb/pebble/v2/vfs"

// dropCachedPages does nothing, because only Linux has a call for it.
func dropCachedPages(vfs.File) {}
