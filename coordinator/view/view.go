// Package view has a node's immutable view of the ring and the schema, and counts the requests that are in flight under
// each view. Coordinators and replicas share both.
// Start reading at View.
package view

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// View is the ring and schema at one metadata epoch. Immutable.
type View struct {
	Epoch    uint64
	Ring     *vnodes.Ring
	Catalog  *schema.Catalog
	Horizons row.Horizons
	Absences row.Absences
	places   map[string]*vnodes.Placement   // by keyspace
	ordered  map[[16]byte]*vnodes.Placement // by table id

	everywhere vnodes.Replication

	schemaEpoch uint64 // see planned.go

	indexed map[row.StorageID]*schema.Table // those with global indexes

	// See tables.go.
	logged    map[row.StorageID]*schema.Table
	logs      []*schema.Table // the same, in the order of their logs' storage ids
	logsEpoch uint64          // replicas know all these logs from this epoch on
}

// New computes the placements of all keyspaces.
func New(epoch uint64, ring *vnodes.Ring, catalog *schema.Catalog) *View {
	return new(View).Next(epoch, ring, catalog)
}

// Next is New for a later epoch. It keeps the placements of the keyspaces that have not changed.
func (v *View) Next(epoch uint64, ring *vnodes.Ring, catalog *schema.Catalog) *View {
	next := &View{Epoch: epoch, Ring: ring, Catalog: catalog, everywhere: ring.Everywhere(), places: map[string]*vnodes.Placement{}}
	var before map[string]*schema.Keyspace
	if v.Ring == ring {
		before, next.places = v.Catalog.Keyspaces, maps.Clone(v.places)
	}
	for name, ks := range catalog.Keyspaces {
		if before[name] != ks {
			next.places[name] = ring.Place(ks.Replication)
		}
	}
	if len(next.places) > len(catalog.Keyspaces) {
		maps.DeleteFunc(next.places, func(name string, _ *vnodes.Placement) bool { return catalog.Keyspaces[name] == nil })
	}
	next.noteOrdered()
	next.schemaEpoch = catalog.Epoch
	next.noteGlobalIndexes()
	next.noteChangeLogs()
	return next
}

// AdmissionEpoch is the epoch by which Admission counts: the latest of the ring's, the horizons' and the schema's.
func (v *View) AdmissionEpoch() uint64 { return max(v.Ring.Epoch(), v.Horizons.Epoch, v.schemaEpoch) }

// PlacementOf gives where a table's replicas are; false: its keyspace is gone.
func (v *View) PlacementOf(t *schema.Table) (*vnodes.Placement, vnodes.Replication, bool) {
	if t.Ordered != nil {
		return v.placementOfOrdered(t)
	}
	if t.Options.Everywhere() && v.places[t.Keyspace] != nil {
		return v.Ring.Place(v.everywhere), v.everywhere, true
	}
	return v.Placement(t.Keyspace)
}

// Placement gives where a keyspace's replicas are, but for those of lookup tables.
func (v *View) Placement(keyspace string) (*vnodes.Placement, vnodes.Replication, bool) {
	p, ok := v.places[keyspace]
	if !ok {
		return nil, vnodes.Replication{}, false
	}
	return p, v.Catalog.Keyspaces[keyspace].Replication, true
}

// Cluster is what the coordinator knows of the others.
type Cluster interface {
	// View is the newest view applied here. Lock-free.
	View() *View
	// Alive reports whether a node is believed up. Lock-free.
	Alive(vnodes.HostID) bool
	// Unhealthy reports whether a node, which may be this one, is up but unable to serve. It is chosen last, and still
	// counts as available and as running. Lock-free.
	Unhealthy(vnodes.HostID) bool
	// Peer gives a node's RPC address.
	Peer(*vnodes.Node) rpc.Peer
	// Await calls done once epoch is applied here, pulling it from a peer if need be, or with ctx's error. It does not block.
	Await(ctx context.Context, from rpc.Peer, epoch uint64, done func(error))
}

// SchemaEpoch returns the epoch of the latest schema change.
func (v *View) SchemaEpoch() uint64 { return v.schemaEpoch }

// Has reports whether a table with the storage id exists.
func (v *View) Has(id row.StorageID) bool {
	_, ok := v.Catalog.TableByStorage(id)
	return ok
}

// IsLeaving reports whether a node is being decommissioned.
func (v *View) IsLeaving(id vnodes.HostID) bool {
	n, ok := v.Ring.Node(id)
	return ok && (n.State == vnodes.StateLeaving || n.State == vnodes.StateLeavingRead)
}

// noteOrdered computes the placements of the ordered tables.
func (v *View) noteOrdered() {
	for _, t := range v.Catalog.OrderedTables() {
		if v.ordered == nil {
			v.ordered = map[[16]byte]*vnodes.Placement{}
		}
		v.ordered[t.ID] = v.Ring.Place(v.Catalog.ReplicationOf(t, v.Ring))
	}
}

// placementOfOrdered uses the view's spans, because those of a request's table may be older.
func (v *View) placementOfOrdered(t *schema.Table) (*vnodes.Placement, vnodes.Replication, bool) {
	place, replication, ok := v.Placement(t.Keyspace)
	if own := v.ordered[t.ID]; own != nil { // else it was dropped
		place = own
	}
	return place, replication, ok
}

// NameOfReplicas is equal for ranges that have the same old and the same new replicas, in any order.
func NameOfReplicas(r *vnodes.Replicas) (name [2]string) {
	for i, side := range [2][]*vnodes.Node{r.Old, r.New} {
		ids := make([]string, len(side))
		for j, n := range side {
			ids[j] = string(n.ID[:])
		}
		slices.Sort(ids)
		name[i] = strings.Join(ids, "")
	}
	return name
}

// NotOwner returns the error that makes a coordinator catch up with this view, and send its request again.
func (v *View) NotOwner() error {
	return &rpc.RemoteError{Code: rpc.CodeNotOwner, Epoch: v.Epoch,
		Message: fmt.Sprintf("not a replica of this range in the ring of epoch %d", v.Ring.Epoch())}
}

// MissedPurge is NotOwner for a write that was admitted under an outdated purge horizon.
func (v *View) MissedPurge() error {
	return &rpc.RemoteError{Code: rpc.CodeNotOwner, Epoch: v.Epoch,
		Message: "the write's timestamp is below a purge horizon that its coordinator did not know"}
}
