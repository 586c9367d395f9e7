package schema

import (
	"maps"
	"reflect"
	"slices"

	"github.com/nodedb/nodedb/vnodes/row"
)

// A large transaction that has not locked its tables reserves the rows of its layers while it commits. Others go on
// writing the remaining rows. query/transaction/DESIGN.md has the protocol.

// Reservation says which rows of a table a transaction is committing. The zero value says that there are none.
type Reservation struct {
	Draft  string
	Layers []row.StorageID // they have the rows, and no longer change
}

// ReservationOf returns the reservation in a table. One draft at a time can have one.
func (c *Catalog) ReservationOf(id row.StorageID) Reservation { return c.reserved[id] }

// AnyReservation reports whether any table has a reservation.
func (c *Catalog) AnyReservation() bool { return len(c.reserved) > 0 }

func (c *Catalog) noteReservations(drafts []*Draft) {
	c.reserved = map[row.StorageID]Reservation{}
	for _, d := range drafts {
		for _, l := range d.Reserved {
			r := Reservation{d.ID, c.reserved[l.To].Layers}
			if l.From != 0 {
				r.Layers = append(r.Layers, l.From)
			}
			c.reserved[l.To] = r
		}
		for _, l := range d.Unapplied {
			c.publishing[l.To] = true
		}
	}
}

// UnappliedTo returns the committed layers of a table.
func (d *Draft) UnappliedTo(id row.StorageID) Reservation {
	r := Reservation{Draft: d.ID}
	for _, l := range d.Unapplied {
		if l.To == id {
			r.Layers = append(r.Layers, l.From)
		}
	}
	return r
}

func (d *Draft) reserves(id row.StorageID) bool {
	return slices.ContainsFunc(d.Reserved, func(l Layer) bool { return l.To == id })
}

// reserveRows applies the step ReserveRows. The tables get a new epoch, for the fence that follows.
func (e *edit) reserveRows(d *Draft, layers []Layer) error {
	if d == nil || d.Stage() != DraftOpen {
		return errDraftAborted
	}
	reserving := *d
	reserving.Reserved = slices.Clone(layers)
	for _, owner := range e.renewOwners(layers) {
		if !reserving.reserves(owner) {
			reserving.Reserved = append(reserving.Reserved, Layer{To: owner})
		}
	}
	for _, other := range e.next.allDrafts() {
		taken := func(l Layer) bool { return other.reserves(l.To) || slices.Contains(other.Locked, l.To) }
		if other.ID != d.ID && slices.ContainsFunc(reserving.Reserved, taken) {
			return &Error{Kind: ErrCommitting, Msg: "Another transaction has locked one of the tables, or is committing to it"}
		}
	}
	e.own(e.next.Keyspaces[d.ID]).Draft = &reserving
	return nil
}

// renewOwners gives a new epoch to the tables that some layers are for, or to whose constraints they belong. It returns
// those tables.
func (e *edit) renewOwners(layers []Layer) (owners []row.StorageID) {
	for _, name := range slices.Sorted(maps.Keys(e.next.Keyspaces)) {
		for t := range e.next.Keyspaces[name].Tables.All() {
			owns := func(l Layer) bool { return t.Storage == l.To || slices.Contains(t.ConstraintStorages(), l.To) }
			if slices.ContainsFunc(layers, owns) {
				owners = append(owners, t.Storage)
				e.own(e.next.Keyspaces[name]).put(t.at(e.next.Epoch))
			}
		}
	}
	return owners
}

// staysReserved reports whether a table has the same reservation as in an earlier catalog, at the same stage.
func (c *Catalog) staysReserved(before *Catalog, id row.StorageID) bool {
	draft := before.reserved[id].Draft
	return draft != "" && c.reserved[id].Draft == draft && c.Draft(draft).Stage() == before.Draft(draft).Stage()
}

// SameButForEpoch reports whether two versions of a table have nothing between them but locks and large transactions.
func (t *Table) SameButForEpoch(other *Table) bool { return reflect.DeepEqual(t.at(0), other.at(0)) }
