package coordinator

import (
	"bytes"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file has what ordered tables need of a coordinator: descending scans, and a sample of the load.

// spanRange is firstRun for an ordered table, in either direction. If more is asked for than these replicas have, it
// also returns the position from which the read goes on.
func spanRange(place *vnodes.Placement, spec storeapi.ReadSpec) (_ storeapi.ReadSpec, replicas *vnodes.Replicas, rest *row.Position) {
	lower, upper := unread(place, &spec)
	if at := spec.After; at != nil && (len(at.Key) == 0 || !spec.Descending() && at.Done && lower.Key == string(at.Key)) {
		spec.After = nil // the range says as much, and a vector search that has a position reads all rows
	}
	var end vnodes.Boundary
	switch {
	case !lower.Less(upper):
		spec.Range = noPartitions
		return spec, place.Replicas(upper.Token, nil), nil
	case spec.Descending():
		if replicas, end = place.RunUpTo(upper); lower.Less(end) {
			lower, rest = end, &row.Position{Token: end.Token + 1, Done: true}
			if end.Key != "" {
				rest.Token, rest.Key = end.Token, append([]byte(end.Key), 0) // the smallest key that was read
			}
		}
	default:
		if replicas, end = place.RunAfter(lower); end.Less(upper) {
			upper, rest = end, &row.Position{Token: end.Token, Key: []byte(end.Key), Done: true}
		}
	}
	spec.Range = vnodes.RangeBetween(lower, upper)
	return spec, replicas, rest
}

// noPartitions is a range that ends where it begins.
var noPartitions = vnodes.Range{End: 1, After: "-", Through: "-"}

// unread narrows the range of a read to the spans that its keys and its position leave.
func unread(place *vnodes.Placement, spec *storeapi.ReadSpec) (lower, upper vnodes.Boundary) {
	lower, upper = spec.Range.Lower(), spec.Range.Upper()
	if w := spec.Within; w != nil && w.Low != nil {
		lower = vnodes.Later(lower, place.SpanOf(w.Low.Token, w.Low.Key).Lower())
	}
	if w := spec.Within; w != nil && w.High != nil {
		upper = vnodes.Earlier(upper, place.SpanOf(w.High.Token, w.High.Key).Upper())
	}
	switch at := spec.After; {
	case at == nil:
	case spec.Descending() && len(at.Key) == 0:
		upper = vnodes.Earlier(upper, vnodes.Boundary{Token: at.Token - 1})
	case spec.Descending() && at.Done: // the keys below K and a zero are those up to K
		upper = vnodes.Earlier(upper, place.SpanOf(at.Token, bytes.TrimSuffix(at.Key, []byte{0})).Upper())
	case spec.Descending():
		upper = vnodes.Earlier(upper, place.SpanOf(at.Token, at.Key).Upper())
	case len(at.Key) == 0:
		lower = vnodes.Later(lower, vnodes.Boundary{Token: at.Token})
	case at.Done:
		lower = vnodes.Later(lower, place.SpanOf(at.Token, append(slices.Clip(at.Key), 0)).Lower())
	default:
		lower = vnodes.Later(lower, place.SpanOf(at.Token, at.Key).Lower())
	}
	return lower, upper
}

// maxLoadSamples bounds a sample of the requests to ordered tables.
const maxLoadSamples = 2048

// LoadSample is where one request went.
type LoadSample struct {
	Table row.StorageID
	At    vnodes.Boundary // behind its partition
}

// load is a uniform sample of the requests to ordered tables (reservoir sampling).
type load struct {
	requests atomic.Int64
	mu       sync.Mutex
	samples  []LoadSample
}

// NoteLoad counts a request for TakeLoad, if its table is ordered.
func (c *Coordinator) NoteLoad(t *schema.Table, token vnodes.Token, key []byte) {
	if t.Ordered != nil {
		c.sampleLoad(t.Storage, token, key)
	}
}

// noteReadLoad counts a scan at the key where it begins.
func (c *Coordinator) noteReadLoad(r *ReadRequest) {
	switch s := &r.Spec; {
	case r.Table.Ordered == nil:
	case s.Key != nil:
		c.NoteLoad(r.Table, s.Token, s.Key)
	case s.Within == nil: // scans of all of a table would pile up at the first token of each span
	case s.After != nil:
		c.NoteLoad(r.Table, s.After.Token, s.After.Key)
	case s.Descending() && s.Within.High != nil:
		c.NoteLoad(r.Table, s.Within.High.Token, s.Within.High.Key)
	case s.Descending():
		c.NoteLoad(r.Table, s.Range.End, nil)
	case s.Within.Low != nil:
		c.NoteLoad(r.Table, s.Within.Low.Token, s.Within.Low.Key)
	default:
		c.NoteLoad(r.Table, s.Range.Start+1, nil)
	}
}

func (c *Coordinator) sampleLoad(table row.StorageID, token vnodes.Token, key []byte) {
	slot := int(c.load.requests.Add(1)) - 1
	if slot >= maxLoadSamples {
		if slot = c.Random(slot + 1); slot >= maxLoadSamples {
			return
		}
	}
	s := LoadSample{table, vnodes.Boundary{Token: token, Key: string(key[:min(len(key), vnodes.MaxSpanKey)])}}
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
