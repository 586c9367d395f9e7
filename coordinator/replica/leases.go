package replica

import (
	"time"

	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A replica of 0.9.0 grants read leases: it promises another node not to change a partition for leaseTerm, and that node
// answers reads from a copy. The replica stores the system entry leasesEntry before its first lease.
const (
	leaseTerm   = 250 * time.Millisecond
	leasesEntry = "leases"
)

// OutwaitLeases waits until the leases of the previous process have ended, if it granted any. Call it before the store
// gets its first write.
func (r *Replica) OutwaitLeases() error {
	entry, err := r.Store.GetSystem(leasesEntry)
	if err != nil || entry == nil {
		return err
	}
	time.Sleep(leaseTerm)
	return r.Store.PutSystem(storeapi.Pair{Key: leasesEntry})
}
