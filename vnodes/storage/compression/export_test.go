package compression

import (
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/row"
)

// This file shows the tests, which need a whole engine and so lie outside the package, what they look into.

func (c *Compression) StaleFiles(id row.StorageID) (spans []pebble.KeyRange, err error) {
	return c.staleFiles(id)
}
func (x *Compression) Writing() *sync.Map { return &x.writing }
