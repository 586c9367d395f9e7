package constraints

import (
	"bytes"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// In a SQL transaction, a row that meets a duplicate in a DEFERRABLE index goes without its claim, and leaves an
// Obligation. Discharging that claims whatever values the row has by then. So inside the transaction every row has its
// claim or an obligation, and at COMMIT every row has its claim.

// refuse is what settle does with a duplicate that cannot wait.
func refuse(k *claim) error { return k.duplicate() }

// refuseOrOwe is what settle does with a duplicate that a write has made.
func (e *enforcer) refuseOrOwe(k *claim) error {
	if !k.index.IsDeferrable() || !e.buffers() {
		return k.duplicate()
	}
	ref := k.row
	ref.partition.Key, ref.clustering = bytes.Clone(ref.partition.Key), bytes.Clone(ref.clustering)
	e.owed = append(e.owed, Obligation{constraint: k.index.Unique.Claims, claimant: &ref})
	return nil
}

// Unique returns the index in which a row still has to claim its values, and its table. They are nil for the obligation
// of a foreign key, and if the index has been dropped.
func (o *Obligation) Unique(catalog *schema.Catalog) (*schema.Table, *schema.Index) {
	if o.claimant == nil {
		return nil, nil
	}
	if t, exists := catalog.TableByStorage(o.claimant.table.Storage); exists {
		for _, x := range t.Indexes.Unique() {
			if x.Unique.Claims == o.constraint {
				return t, x
			}
		}
	}
	return nil, nil
}

// claimOwed discharges those of some obligations that are claims.
func (e *enforcer) claimOwed(batch []Obligation) error {
	var wanted []claim
	for _, o := range batch {
		if t, x := o.Unique(e.catalog); x != nil {
			wanted = append(wanted, claim{row: rowRef{t, o.claimant.partition, o.claimant.clustering}, index: x})
		}
	}
	claims, err := e.settle(wanted, refuse)
	e.record(claims...)
	return err
}
