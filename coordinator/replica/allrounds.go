package replica

import (
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// OpenWrites is OpenRounds for every proposal that writes something. more says that there may be further ones.
func (r *Replica) OpenWrites(id row.StorageID, owned func(vnodes.Token, []byte) bool) (open []storage.ReadSpec, more bool, err error) {
	open, err = r.OpenRounds(id, row.Horizon{Closed: row.Never - 1}, owned)
	return open, len(open) >= pastPage, err
}
