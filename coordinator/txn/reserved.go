package txn

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file keeps rounds away from the rows that a large SQL transaction is committing (schema.Reservation). A round
// looks for its rows in the layers before it reads them. So if a layer has been dropped meanwhile, the round reads what
// was published. The request waits outside its round, where it holds up no fence and no other request.

const (
	// reservedPatience is how long a write waits for reserved rows. It is below the timeouts of CQL's drivers.
	reservedPatience = 5 * time.Second
	// SQLPatience is how long a SQL transaction waits for them. It outlasts the recovery of a dead node's commit.
	SQLPatience = 45 * time.Second
	// parallelProbes is how many reads of layers one round has in flight.
	parallelProbes = 16
	// probeBytes ends the page of such a read, of which only the first row matters.
	probeBytes = 4 << 10
)

// ReadFunc starts a read, and passes its page to done.
type ReadFunc = func(ctx context.Context, r *coordinator.ReadRequest, done func([]byte, error))

// CheckReserved returns a *view.SchemaChanged if a read of one partition may meet reserved rows. A layer that cannot be
// read counts as having all rows.
func CheckReserved(ctx context.Context, c *schema.Catalog, read ReadFunc, t *schema.Table, s *storeapi.ReadSpec) error {
	return CheckLayers(ctx, c, read, t, s, c.ReservationOf(t.Storage))
}

// CheckLayers is CheckReserved for any layers that no longer change.
func CheckLayers(
	ctx context.Context, c *schema.Catalog, read ReadFunc, t *schema.Table, s *storeapi.ReadSpec, reservation schema.Reservation,
) error {
	for _, id := range reservation.Layers {
		if layer, exists := c.TableByStorage(id); !exists || mayHaveRows(ctx, read, layer, s) {
			return &view.SchemaChanged{Table: t.FullName(), Locked: true, ReservedBy: reservation.Draft}
		}
	}
	return nil
}

func mayHaveRows(ctx context.Context, read ReadFunc, layer *schema.Table, s *storeapi.ReadSpec) bool {
	r := &coordinator.ReadRequest{Level: consistency.Quorum, Table: layer, Spec: storeapi.ReadSpec{
		Storage: layer.Storage, Token: s.Token, Key: s.Key, Slices: s.Slices, Now: s.Now, RowLimit: 1, ByteLimit: probeBytes,
	}}
	page, err := coordinator.ReadAndWait(ctx, read, r)
	if err != nil {
		return true
	}
	found, stop, err := row.PageMutations(layer.Storage, page)
	return err != nil || stop != nil && !stop.Done || row.OmittedOf(page).Count > 0 ||
		slices.ContainsFunc(found, func(m row.Mutation) bool { return len(m.Header)+len(m.Rows) > 0 })
}

// reservedBy returns the draft whose reservation has caused an error, or "".
func reservedBy(err error) string {
	if changed, ok := errors.AsType[*view.SchemaChanged](err); ok {
		return changed.ReservedBy
	}
	return ""
}

// AwaitReserved waits for the end of the reservation that an error of CheckReserved names. It returns false if the
// deadline passes or ctx ends first.
func AwaitReserved(ctx context.Context, catalog func() *schema.Catalog, err error, deadline time.Time) bool {
	for draft := reservedBy(err); time.Now().Before(deadline) && clock.Sleep(ctx, publishPoll) == nil; {
		if d := catalog().Draft(draft); d == nil || len(d.Reserved) == 0 {
			return true
		}
	}
	return false
}

// pastReservations runs a request, and again after each reservation that it has met.
func (c *Coordinator) pastReservations(ctx context.Context, patience time.Duration, run func() error) error {
	err := run()
	if reservedBy(err) == "" {
		return err
	}
	c.stats.Reserved.Add(1)
	catalog := func() *schema.Catalog { return c.Cluster.View().Catalog }
	for deadline := time.Now().Add(patience); reservedBy(err) != "" && AwaitReserved(ctx, catalog, err, deadline); {
		err = run()
	}
	return err
}

// probe looks for reserved rows under the view of one round. The zero value finds none.
type probe struct {
	c       *Coordinator
	ctx     context.Context
	catalog *schema.Catalog
	own     string // see Request.Draft
}

func (p probe) applies(t *schema.Table) bool {
	if p.catalog == nil {
		return false
	}
	r := p.catalog.ReservationOf(t.Storage)
	return r.Layers != nil && r.Draft != p.own
}

func (p probe) checkRead(t *schema.Table, s *storeapi.ReadSpec) error {
	if !p.applies(t) {
		return nil
	}
	until, _ := p.ctx.Deadline()
	return CheckReserved(p.ctx, p.catalog, func(ctx context.Context, r *coordinator.ReadRequest, done func([]byte, error)) {
		p.c.core.SendRead(ctx, r, until, done)
	}, t, s)
}

// checkWrite skips a mutation whose rows are all in a read that has been checked. That read may be nil.
func (p probe) checkWrite(t *schema.Table, m *row.Mutation, checked *storeapi.ReadSpec) error {
	if !p.applies(t) {
		return nil
	}
	if len(m.Header) > 0 || len(m.Rows) > MaxReads {
		return p.checkRead(t, &storeapi.ReadSpec{Token: m.Token, Key: m.Key})
	}
	var keys [][]byte
	for _, e := range m.Rows {
		if checked == nil || len(checked.Slices) != 1 || !bytes.Equal(checked.Slices[0].Start, e.Clustering) {
			keys = append(keys, e.Clustering)
		}
	}
	if keys == nil {
		return nil
	}
	read := Partition{t, m.Token, m.Key}.ReadRows(0, keys...)
	return p.checkRead(t, &read.Spec)
}

// probeMembers notes which members of an LWT's group would read reserved rows.
func (p *proposer) probeMembers() {
	for _, m := range p.group {
		if m.probe, m.reserved = (probe{}), nil; p.view.Catalog.AnyReservation() && !m.r.reads && !m.r.endsRounds {
			m.probe = probe{c: p.c, ctx: p.ctx, catalog: p.view.Catalog}
			m.reserved = m.probe.checkRead(m.r.Table, &m.r.Spec)
		}
	}
}

func (t *transactor) mayMeetReserved() bool {
	return t.view != nil && t.view.Catalog.AnyReservation() && !t.r.ReadOnly
}

// probeReads fails if a page that this attempt has yet to read would have reserved rows.
func (t *transactor) probeReads() error {
	if !t.mayMeetReserved() {
		return nil
	}
	p := probe{t.c, t.ctx, t.view.Catalog, t.r.Draft}
	_, err := InParallel(len(t.reads), parallelProbes, func(i int) error {
		if r := t.reads[i]; r.page == nil {
			return p.checkRead(r.of.r.Table, &r.spec)
		}
		return nil
	})
	return err
}

// probeWrites fails if the attempt would write reserved rows.
func (t *transactor) probeWrites(writes []coordinator.Write) error {
	if !t.mayMeetReserved() {
		return nil
	}
	p := probe{t.c, t.ctx, t.view.Catalog, t.r.Draft}
	_, err := InParallel(len(writes), parallelProbes, func(i int) error {
		w := &writes[i]
		if reads := t.find(w.Table.Storage, w.Mutation.Key).reads; len(reads) > 0 {
			return p.checkWrite(w.Table, &w.Mutation, &reads[0].spec)
		}
		return p.checkWrite(w.Table, &w.Mutation, nil)
	})
	return err
}
