package tablespaces

import (
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/disk/tablespace"
)

// This file shows the tests, which need a whole engine and so lie outside the package, what they look into.

func (x *Tablespaces) Moved() *atomic.Int64 { return &x.moved }
func (x *placement) FS() *tablespace.FS     { return x.fs }
