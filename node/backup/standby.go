package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A backup includes a datacenter on standby while that works, because only that datacenter may have its local writes.
// Otherwise it leaves the datacenter out as --exclude-datacenter does, and its manifest records that. If that costs a
// table, the backup is incomplete.

// excludeDownStandby leaves out the datacenters on standby that have a node down.
func (t *taking) excludeDownStandby(ring *api.Status) {
	for _, m := range ring.Nodes {
		if m.State == "down" && !ring.Awaits(m.DC) {
			t.excludeStandby(m.DC, m.Address+" is down")
		}
	}
}

// excludeAllStandby leaves out the datacenters on standby after an attempt has failed, as it does when a datacenter is
// lost during the backup. It reports whether the next attempt will be different.
func (t *taking) excludeAllStandby(ctx context.Context, failure error) bool {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	ring, err := remote.Get[api.Status](ctx, t.node, "/v1/ring")
	if err != nil {
		return false // the failure is reported
	}
	before := len(t.down)
	for _, dc := range ring.Datacenters {
		if !ring.Awaits(dc.Name) {
			t.excludeStandby(dc.Name, fmt.Sprintf("an attempt that included it failed (%v)", failure))
		}
	}
	return len(t.down) > before
}

func (t *taking) excludeStandby(dc, why string) {
	if !slices.Contains(t.down, dc) {
		t.down, t.unasked = append(slices.Clip(t.down), dc), true
		t.notes = append(t.notes, fmt.Sprintf("Datacenter %s is on standby, and is left out because %s.", dc, why))
	}
}

// lackNotes says which writes the backups that are read lack.
func (r *reading) lackNotes() (notes []string) {
	for _, m := range r.backups() {
		if len(m.WithoutDatacenters) > 0 {
			notes = append(notes, fmt.Sprintf("Backup %s lacks the writes that had reached only %s, even if they were acknowledged.",
				m.ID, strings.Join(m.WithoutDatacenters, ", ")))
		} else if len(m.Without) > 0 {
			notes = append(notes, fmt.Sprintf("Backup %s was taken without %s.", m.ID, strings.Join(m.Without, ", ")))
		}
		if len(m.Unsound) > 0 {
			notes = append(notes, fmt.Sprintf("Backup %s lacks these tables, whose replicas were down or damaged: %s.",
				m.ID, strings.Join(m.Unsound, ", ")))
		}
	}
	return append(notes, r.fallbacks...)
}

// checkStandby refuses counters while a datacenter is on standby: one of its replicas that lacked its own shard would
// count on from zero. Other rows reach that datacenter by hints and repair.
func (r *restoring) checkStandby(ring *api.Status) error {
	for _, dc := range ring.Datacenters {
		if ring.Awaits(dc.Name) {
			continue
		}
		if i := slices.IndexFunc(r.tables, (*schema.Table).IsCounter); i >= 0 {
			return fmt.Errorf("counter table %s must be restored to all replicas, but datacenter %s is on standby: name only "+
				"the other tables, wait until it has returned, or give it up with nodedb recover", r.tables[i].FullName(), dc.Name)
		}
		r.notes = append(r.notes, fmt.Sprintf("Datacenter %s is on standby, and has all restored rows once it has returned.", dc.Name))
	}
	return nil
}
