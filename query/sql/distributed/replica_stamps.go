package distributed

import (
	"math/rand/v2"
	"sync"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// When one of the lists below reaches its limit, it begins anew. That costs a request for each block.
var (
	maxAgreements = sizes.Vary("distributed.maxAgreements", 1<<16, 1)
	maxSightings  = sizes.Vary("distributed.maxSightings", 1<<12, 1)
)

// stamp identifies the content of one replica's table: it changes with every write, and with a restart. The zero
// value identifies nothing.
type stamp struct{ Process, Version uint64 }

// stamps save a request for each block of a table that nobody writes to. If a replica has reported a stamp during a
// query, then its sums at that moment were those that it reported with the same stamp earlier.
type stamps struct {
	process uint64

	mu         sync.Mutex
	agreements map[agreementKey]agreement
	sightings  map[sightingKey]stamp
}

type replicaTable struct {
	node  vnodes.HostID
	table row.StorageID
}

type agreementKey struct {
	replicaTable
	in rowkey.Interval
}

// agreement is the total of an interval that a replica had, with its stamp from before it computed that.
type agreement struct {
	stamp stamp
	sum   uint64
}

type sightingKey struct {
	replicaTable
	query, ring uint64
}

// randomID is never 0.
func randomID() uint64 { return rand.Uint64() | 1 }

func newStamps() *stamps {
	return &stamps{
		process:    randomID(),
		agreements: map[agreementKey]agreement{}, sightings: map[sightingKey]stamp{},
	}
}

// stampOf returns this replica's stamp, unless it would refuse to read some part of the table.
func (r *Runner) stampOf(req *sumsRequest) stamp {
	all := vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}
	version, err := r.Version(req.Storage, all)
	if err != nil || r.Readable(req.Ring, &storeapi.ReadSpec{Storage: req.Storage, Range: all}) != nil {
		return stamp{}
	}
	return stamp{r.stamps.process, version}
}

func sighting(query uint64, of replicaTable, req *sumsRequest) sightingKey {
	return sightingKey{of, query, req.Ring}
}

// note records a replica's answer to a query's request.
func (s *stamps) note(query uint64, from *vnodes.Node, req *sumsRequest, a *answer) {
	if query == 0 || a.Stamp == (stamp{}) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.sightings) >= maxSightings {
		clear(s.sightings)
	}
	if len(s.agreements) >= maxAgreements {
		clear(s.agreements)
	}
	of := replicaTable{from.ID, req.Storage}
	if s.sightings[sighting(query, of, req)] = a.Stamp; a.Same {
		s.agreements[agreementKey{of, req.interval()}] = agreement{a.Stamp, req.Sum}
	}
}

// agreeing returns those of some replicas that are known to have had a request's total during a query.
func (s *stamps) agreeing(query uint64, nodes []*vnodes.Node, req *sumsRequest) (list []*vnodes.Node) {
	in := req.interval()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range nodes {
		of := replicaTable{n.ID, req.Storage}
		a, ok := s.agreements[agreementKey{of, in}]
		if ok && a.stamp == s.sightings[sighting(query, of, req)] && req.Sum == a.sum {
			list = append(list, n)
		}
	}
	return list
}
