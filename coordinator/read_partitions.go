package coordinator

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

var (
	// ReadPartitions has at most roundPartitions reads in flight, and begins none once it has partitionsBytes of pages.
	roundPartitions = sizes.Vary("coordinator.roundPartitions", 512, 2)
	partitionsBytes = sizes.Vary("coordinator.partitionsBytes", 8<<20, 1024)
	// firstNeighbours is how many rows it scans to learn whether the partitions lie close together.
	firstNeighbours = sizes.Vary("coordinator.firstNeighbours", 32, 2)
)

const (
	// rowsPerLookup is how many rows a scan reads at the cost of one read by key.
	rowsPerLookup = 8
	// bytesPerLookup is the same in bytes. On a cold disk a scan waits for each block, while reads by key overlap.
	bytesPerLookup = 1 << 10
	// lookupCost is the estimated CPU time of such a read.
	lookupCost = 10 * time.Microsecond
)

// ReadPartitions returns a page for each of many reads by key, of any tables. Each read meets its consistency level. A
// page is either whole or nil. The caller reads those alone that are nil, and so also gets their errors.
//
// Rows that lie close together are scanned. The other reads share one request for each node.
func (c *Coordinator) ReadPartitions(ctx context.Context, reads []ReadRequest) [][]byte {
	b := &partitionReads{c: c, ctx: ctx, reads: reads, pages: make([][]byte, len(reads))}
	if !fault.ScanRounds.Allowed() {
		return b.pages
	}
	var places []int
	for i := range reads {
		if reads[i].isPlainPartition() {
			places = append(places, i)
		}
	}
	slices.SortFunc(places, func(i, j int) int {
		r, s := &reads[i].Spec, &reads[j].Spec
		return cmp.Or(cmp.Compare(r.Storage, s.Storage), cmp.Compare(r.Token, s.Token), bytes.Compare(r.Key, s.Key))
	})
	for len(places) > 0 {
		n := 1
		for n < len(places) && reads[places[n]].travelsWith(&reads[places[0]]) {
			n++
		}
		for some := range slices.Chunk(b.scan(places[:n]), roundPartitions) {
			b.lookUp(some)
		}
		places = places[n:]
	}
	return b.pages
}

// isPlainPartition reports whether a read is of stored rows of one partition, and has no options but slices and a limit.
func (r *ReadRequest) isPlainPartition() bool {
	s := &r.Spec
	return s.Key != nil && s.After == nil && s.Match == nil && s.Nearest == nil && s.Local.Columns == nil && s.Samples == 0 &&
		s.PartitionRows == 0 && !s.Reverse && !s.NoRows && !s.Count && !r.LiveOnly && r.Reduction == nil &&
		r.Elements == nil && r.Equal == nil && r.Table.View == nil && r.Table.AsOf == 0 && !r.serialLevel().IsSerial() && r.merged() == nil
}

// travelsWith reports whether two plain reads differ only in their partitions and slices.
func (r *ReadRequest) travelsWith(other *ReadRequest) bool {
	return r.Spec.Storage == other.Spec.Storage && r.Level == other.Level && r.Snapshot == other.Snapshot &&
		r.Spec.Now == other.Spec.Now && r.Spec.RowLimit == other.Spec.RowLimit
}

// partitionReads is one call of ReadPartitions. Its methods take the places of reads that travel together, in the order
// of their partitions.
type partitionReads struct {
	c      *Coordinator
	ctx    context.Context
	reads  []ReadRequest
	pages  [][]byte
	bytes  int // of pages
	failed bool
	work   sched.Estimate
}

func (b *partitionReads) goesOn() bool {
	return b.bytes < partitionsBytes && !b.failed && b.ctx.Err() == nil
}

// scan answers reads from a scan for as long as that is cheaper than looking them up, and returns the others.
func (b *partitionReads) scan(places []int) []int {
	first := &b.reads[places[0]]
	isPart := func(i int) bool { return len(b.reads[i].Spec.Slices) > 0 && !b.reads[i].Spec.OneRow() }
	if t := first.Table; len(t.Clustering) > 0 || t.Ordered != nil || slices.ContainsFunc(places, isPart) {
		return places
	}
	last := b.reads[places[len(places)-1]].Spec.Token
	for rows := firstNeighbours; len(places) >= firstNeighbours && b.goesOn(); rows = rowsPerLookup * len(places) {
		r := &ReadRequest{Level: first.Level, Table: first.Table, Snapshot: first.Snapshot, Waits: first.Waits}
		r.Spec = storeapi.ReadSpec{Storage: first.Spec.Storage, Now: first.Spec.Now, RowLimit: rows, WorkLimit: 4 * rows}
		r.Spec.Range = vnodes.Range{Start: b.reads[places[0]].Spec.Token - 1, End: last}
		r.Spec.ByteLimit = min(rows*bytesPerLookup/rowsPerLookup, partitionsBytes)
		page, err := ReadAndWait(b.ctx, b.c.Read, r)
		if err != nil {
			break
		}
		found, stop, err := row.PageMutations(r.Spec.Storage, page)
		if err != nil {
			break
		}
		answered := b.takeScanned(places, found, stop)
		if places = places[answered:]; answered*rowsPerLookup <= len(found) || min(answered, len(found))*bytesPerLookup < len(page) {
			break
		}
	}
	return places
}

// takeScanned answers the reads that come before the stop of a scan, and counts them.
func (b *partitionReads) takeScanned(places []int, found []row.Mutation, stop *row.Position) int {
	for n, i := range places {
		spec := &b.reads[i].Spec
		if stop != nil && spec.Token >= stop.Token {
			return n
		}
		at := storeapi.Bound{Token: spec.Token, Key: spec.Key}
		for len(found) > 0 && at.Compare(found[0].Token, found[0].Key) > 0 {
			found = found[1:]
		}
		var own []row.Mutation
		if len(found) > 0 && bytes.Equal(found[0].Key, spec.Key) {
			own = found[:1]
		}
		b.pages[i] = spec.PageOf(own, nil)
		b.bytes += len(b.pages[i])
	}
	return len(places)
}

// lookUp answers reads by their keys.
func (b *partitionReads) lookUp(places []int) {
	c := b.c
	var runs []*scanRun
	var remote []int
	b.work.Add(b.ctx, time.Duration(len(places))*lookupCost)
	begun := time.Now()
	for n, i := range places {
		if !b.goesOn() || n > len(runs) && time.Since(begun) > message.PatienceForKeys(n) {
			break
		}
		r := b.reads[i]
		r.Waits, r.Room = true, nil
		if page, ok := c.readHere(b.ctx, &r); ok {
			b.takeWhole(i, page)
			continue
		}
		run := &scanRun{request: r}
		run.request.run, runs, remote = run, append(runs, run), append(remote, i)
	}
	if len(runs) < 2 {
		return
	}
	round := &scanRound{c: c}
	round.start(b.ctx, runs, EndOf(b.ctx, time.Now(), c.Timeouts().For(b.ctx).Read))
	defer round.end()
	for n, run := range runs {
		if <-run.done; run.err == nil {
			b.takeWhole(remote[n], run.page)
		} else if !errors.Is(run.err, errNotInRound) { // Further rounds would each wait for their timeout.
			b.failed = true
		}
	}
}

func (b *partitionReads) takeWhole(place int, page []byte) {
	if b.bytes += len(page); row.IsWhole(page) {
		b.c.stats.Reads.Add(1)
		b.pages[place] = page
	}
}
