package coordinator

import (
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// This file has what ordered tables need of a coordinator: their placement, descending scans, and a sample of the load.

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

// lastRange is firstRange for a descending read.
func lastRange(place *vnodes.Placement, spec storage.ReadSpec) (storage.ReadSpec, *vnodes.Replicas) {
	if a := spec.After; a != nil && len(a.Key) == 0 {
		spec.Range.End, spec.After = a.Token-1, nil
	} else if a != nil {
		spec.Range.End = min(spec.Range.End, a.Token)
	}
	replicas, start := place.RunUpTo(spec.Range.End)
	spec.Range.Start = max(start, spec.Range.Start)
	return spec, replicas
}

// startOfRange is endOfRange for a descending read.
func (op *readOp) startOfRange(page []byte) ([]byte, error) {
	if op.spec.Range.Start <= op.r.Spec.Range.Start {
		return page, nil
	}
	return row.WithStop(page, &row.Position{Token: op.spec.Range.Start + 1, Done: true})
}

// within ends a read of an ordered table, behind empty fields of the other searches.
func (e *encoder) within(w *storage.Within) {
	e.keys(nil)
	e.bool(w.Descending)
	for _, b := range []*storage.Bound{w.Low, w.High} {
		if e.bool(b != nil); b != nil {
			e.int(int64(b.Token))
			e.bytes(b.Key)
		}
	}
}

func (d *decoder) within() *storage.Within {
	bound := func() *storage.Bound {
		if !d.bool() {
			return nil
		}
		return &storage.Bound{Token: vnodes.Token(d.int()), Key: d.bytes()}
	}
	return &storage.Within{Descending: d.bool(), Low: bound(), High: bound()}
}

// maxLoadSamples bounds a sample of the requests to ordered tables.
const maxLoadSamples = 2048

// LoadSample is where one request went.
type LoadSample struct {
	Table row.StorageID
	Token vnodes.Token
}

// load is a uniform sample of the requests to ordered tables (reservoir sampling).
type load struct {
	requests atomic.Int64
	mu       sync.Mutex
	samples  []LoadSample
}

func (c *Coordinator) noteLoad(t *schema.Table, token vnodes.Token) {
	if t.Ordered != nil {
		c.sampleLoad(LoadSample{t.Storage, token})
	}
}

// noteReadLoad counts a scan at the token where it begins.
func (c *Coordinator) noteReadLoad(r *ReadRequest) {
	switch s := &r.Spec; {
	case r.Table.Ordered == nil:
	case s.Key != nil:
		c.noteLoad(r.Table, s.Token)
	case s.Within == nil: // scans of all of a table would pile up at the first token of each span
	case s.After != nil:
		c.noteLoad(r.Table, s.After.Token)
	case s.Descending():
		c.noteLoad(r.Table, s.Range.End)
	default:
		c.noteLoad(r.Table, s.Range.Start+1)
	}
}

func (c *Coordinator) sampleLoad(s LoadSample) {
	slot := int(c.load.requests.Add(1)) - 1
	if slot >= maxLoadSamples {
		if slot = c.Random(slot + 1); slot >= maxLoadSamples {
			return
		}
	}
	c.load.mu.Lock()
	defer c.load.mu.Unlock()
	if len(c.load.samples) < maxLoadSamples {
		c.load.samples = append(c.load.samples, s)
	} else {
		c.load.samples[slot] = s
	}
}

// TakeLoad returns the number of requests to ordered tables that this node has coordinated since the last call, and a
// sample of them.
func (c *Coordinator) TakeLoad() (requests int64, samples []LoadSample) {
	c.load.mu.Lock()
	defer c.load.mu.Unlock()
	samples, c.load.samples = c.load.samples, nil
	return c.load.requests.Swap(0), samples
}
