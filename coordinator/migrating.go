package coordinator

import (
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// AdmitPast lets a round write cells with a client's own timestamp: it reopens the table if its tombstones were purged
// past that. With wait false it never blocks, and fails instead.
func (c *Coordinator) AdmitPast(t *schema.Table, oldest int64, wait bool) error {
	c.backdated.note(t.Storage, oldest)
	_, err := admitTimestamp(c.Cluster.View(), t, oldest)
	if err == nil {
		return nil
	}
	if !wait {
		return &Overloaded{What: err.Error() + "; nothing was written"}
	}
	reopened := make(chan error, 1)
	c.reopenFor(err, time.Now().Add(c.timeouts.Load().Write), func(err error) { reopened <- err })
	return <-reopened
}

// serialLevel returns the level at which a read of a transactional table runs. Its rounds are all at SERIAL, which a
// quorum of one datacenter may miss.
func (r *ReadRequest) serialLevel() consistency.Level {
	if r.Spec.Key != nil && (r.Table.SerialReads() || r.Level == consistency.LocalSerial && r.Table.Transactional()) {
		return consistency.Serial
	}
	return r.Level
}
