package coordinator

import (
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A table that becomes transactional, or gets a unique index, has to wait for the writes that began before. So every
// change of the schema counts as a new ring for Admission, and a plain write that was planned before the change is not
// admitted after it.

func (v *View) noteTransactional() {
	v.schemaEpoch = v.Catalog.Epoch
	for _, k := range v.Catalog.Keyspaces {
		for _, t := range k.Tables {
			if !t.Transactional() {
				continue
			}
			if v.transactional == nil {
				v.transactional = map[row.StorageID]bool{}
			}
			v.transactional[t.Storage] = true
		}
	}
}

// WhenSchemaDrained calls done once every write and round that began under an older schema than this node's has ended.
func (c *Coordinator) WhenSchemaDrained(done func()) {
	c.Admission.WhenDrained(c.Cluster.View().admits(), done)
}

// checkStillPlain refuses a write to a table that has become transactional since the write was planned.
func (op *writeOp) checkStillPlain() error {
	for i := 0; len(op.view.transactional) > 0 && i < len(op.r.Writes); i++ {
		switch t := op.r.Writes[i].Table; {
		case !op.view.transactional[t.Storage] || t.Transactional():
		case op.attempt > 1: // an earlier attempt may have written
			return &Timeout{Write: true, Kind: op.r.Kind, Level: op.r.Level, BlockFor: 1}
		default:
			return &Overloaded{What: "table " + t.Keyspace + "." + t.Name + " has just become transactional"}
		}
	}
	return nil
}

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
