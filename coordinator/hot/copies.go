package hot

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/pressure"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// readsPerFetch is how many reads a copy needs for each fetch, which costs the replicas as much as a read.
	readsPerFetch = 4
	// After a fetch that fails, the next one waits. The pause doubles from minFetchPause to maxFetchPause.
	minFetchPause = 2 * time.Millisecond
	maxFetchPause = time.Second
	// largePause is the pause after a fetch that was too large to keep.
	largePause = 10 * time.Second
	// copyIdle is how long a copy that is not read stays in memory, at least.
	copyIdle = time.Second
)

var (
	// A node has at most maxCopies copies with maxCopiedBytes together. One partition has at most maxCopiesOfPartition.
	maxCopies            = sizes.Vary("hot.maxCopies", 4096, 2)
	maxCopiesOfPartition = sizes.Vary("hot.maxCopiesOfPartition", 256, 1)
	maxCopiedBytes       = sizes.Vary("hot.maxCopiedBytes", 32<<20, 1024)
	// maxCopy bounds the page of a copy, and maxCopiedSpec the encoded read that names it.
	maxCopy       = sizes.Vary("hot.maxCopy", 256<<10, 128)
	maxCopiedSpec = sizes.Vary("hot.maxCopiedSpec", 1<<10, 64)
	// A partition of up to maxWholeBytes and maxWholeRows is copied whole for the reads of its single rows.
	maxWholeBytes = sizes.Vary("hot.maxWholeBytes", 32<<10, 128)
	maxWholeRows  = sizes.Vary("hot.maxWholeRows", 1000, 3)
)

// copies has the answers of hot partitions' replicas, under read leases (DESIGN.md, "Copies under leases").
//
// Invariants:
//  1. While a copy is valid, the replicas that it was read from meet its level, and would all answer with its page.
//  2. A revocation voids the partition's copies, and its fetches in flight, before it is acknowledged.
//  3. No client waits for a fetch. A read that finds no valid copy goes to the replicas.
type copies struct {
	rate  atomic.Int64 // hot_partition_copy_rate
	rates pressure.Rates

	mu struct {
		sync.Mutex
		of           map[pressure.Partition]map[copyName]*hotCopy
		count, bytes int
	}
}

// copyName tells the copies of one partition apart.
type copyName struct {
	level consistency.Level
	spec  string // encoded; "": the whole partition, for reads of single rows
}

// hotCopy is the state of one name: its page if it has one, and when to fetch the next.
type hotCopy struct {
	page *leasedPage

	fetching   bool
	revoked    bool // since the fetch began
	large      bool // the last fetch was too large to keep
	reads      int  // since the last fetch began
	hits       int  // that Recent has not counted yet
	used, next time.Time
	pause      time.Duration
}

// leasedPage is an answer of the replicas. Immutable.
type leasedPage struct {
	asked time.Time // before the first message left
	epoch uint64    // View.AdmissionEpoch
	bytes []byte

	// The parts of a whole partition.
	header []byte
	rows   map[string]row.View
}

// age is the longer of the times that the monotonic and the wall clock show. The former stands still in a suspend.
func (p *leasedPage) age(now time.Time) time.Duration {
	return max(now.Sub(p.asked), now.Round(0).Sub(p.asked.Round(0)))
}

// size estimates the memory of a page, which may be nil.
func (p *leasedPage) size() int {
	const perRow = 64
	if p == nil {
		return 0
	}
	return len(p.bytes) + perRow*len(p.rows)
}

// SetCopyRate sets how many reads a second of one partition make this node keep copies of it. With 0, which a new
// coordinator has, it keeps none.
func (c *Coordinator) SetCopyRate(reads int) { c.copies.rate.Store(int64(reads)) }

// CopiedBytes is the memory of this node's copies.
func (c *Coordinator) CopiedBytes() int {
	c.copies.mu.Lock()
	defer c.copies.mu.Unlock()
	return c.copies.mu.bytes
}

// ReadCopy answers a read of one partition from a copy. REQUIRES: now was taken after the read arrived.
func (c *Coordinator) ReadCopy(r *coordinator.ReadRequest, now time.Time) (page []byte, ok bool) {
	s, rate := &r.Spec, c.copies.rate.Load()
	if rate == 0 || !c.copies.rates.Exceeds(s.Storage, s.Key, now, rate) {
		return nil, false
	}
	view := c.Cluster.View()
	if !c.copyable(view, r) {
		return nil, false
	}
	spec := *s
	if s.OneRow() {
		whole := rowsSpec(s, nil)
		whole.Now, whole.ByteLimit, whole.WorkLimit = 0, maxWholeBytes, maxWholeRows
		p, large := c.findCopy(view, r, &whole, "", now)
		if p != nil {
			return rowPage(s, p.header, p.rows[string(s.Slices[0].Start)]), true
		}
		if !large {
			return nil, false
		}
		spec = rowsSpec(s, s.Slices)
		spec.Now = 0 // only limits depend on the time
	}
	spec.Local.Columns = nil // as in a shared read
	name, m := "", message.ReadMessage{Spec: spec}
	m.Encode(func(body []byte) { name = string(body) })
	if len(name) > maxCopiedSpec {
		return nil, false
	}
	if p, _ := c.findCopy(view, r, &spec, name, now); p != nil {
		return bytes.Clone(p.bytes), true
	}
	return nil, false
}

// copyable reports whether a read may use a copy, and would otherwise send a message.
func (c *Coordinator) copyable(view *view.View, r *coordinator.ReadRequest) bool {
	if r.Level.IsSerial() || !r.Shareable() || r.Table.Options.Memory || r.Table.Series != nil || len(r.Spec.Key) > maxCopiedSpec {
		return false
	}
	place, rep, ok := view.PlacementOf(r.Table)
	return ok && !consistency.Alone(r.Level, place.Replicas(r.Spec.Token, r.Spec.Key), rep, c.Self, c.DC)
}

// findCopy returns the valid page of a name, or nil, and begins a fetch if one is due. large: there will be no page.
func (c *Coordinator) findCopy(view *view.View, r *coordinator.ReadRequest, spec *storeapi.ReadSpec, name string, now time.Time) (
	page *leasedPage, large bool) {
	c.copies.mu.Lock()
	h := c.copyOf(spec, copyName{r.Level, name})
	if h == nil {
		c.copies.mu.Unlock()
		return nil, false
	}
	page = h.read(view.AdmissionEpoch(), now)
	large, due := h.large, h.beginFetch(page, now)
	if due {
		c.noteHits(spec.Storage, spec.Key, h)
	}
	c.copies.mu.Unlock()
	if due {
		c.fetchCopy(view, &coordinator.ReadRequest{Level: r.Level, Table: r.Table, Spec: ownSpec(spec)}, name == "", h)
	}
	if page != nil {
		c.stats.CopiedReads.Add(1)
		c.heat.Note(spec.Storage, spec.Key, pressure.Requests{Copied: 1})
	}
	return page, large
}

// ownSpec copies a read that has no search. A client's request is reused once it is answered.
func ownSpec(s *storeapi.ReadSpec) (own storeapi.ReadSpec) {
	m := message.ReadMessage{Spec: *s}
	m.Encode(func(body []byte) {
		decoded, _ := message.DecodeRead(bytes.Clone(body)) // it was just encoded
		own = decoded.Spec
	})
	return own
}

// copyOf returns the state of a name, or nil if there is no room for it. REQUIRES: c.copies.mu.
func (c *Coordinator) copyOf(spec *storeapi.ReadSpec, name copyName) *hotCopy {
	s := &c.copies.mu
	named := s.of[pressure.Partition{Table: spec.Storage, Key: string(spec.Key)}]
	if h := named[name]; h != nil || s.count >= maxCopies || len(named) >= maxCopiesOfPartition {
		return h
	}
	if s.count == 0 {
		s.of = map[pressure.Partition]map[copyName]*hotCopy{}
		time.AfterFunc(copyIdle, c.sweepCopies)
	}
	if named == nil {
		named = map[copyName]*hotCopy{}
		s.of[pressure.Partition{Table: spec.Storage, Key: string(spec.Key)}] = named
	}
	s.count++
	named[name] = new(hotCopy)
	return named[name]
}

// read counts a read, and returns the page if it is valid.
func (h *hotCopy) read(epoch uint64, now time.Time) *leasedPage {
	h.used = now
	h.reads++
	if h.page == nil || h.page.epoch != epoch {
		return nil
	}
	if h.page.age(now) >= copyTerm {
		return nil
	}
	h.hits++
	return h.page
}

// beginFetch reports whether the caller has to fetch. A valid page is renewed after half of its term.
func (h *hotCopy) beginFetch(valid *leasedPage, now time.Time) bool {
	if h.fetching || h.reads < readsPerFetch || now.Before(h.next) || valid != nil && valid.age(now) < copyTerm/2 {
		return false
	}
	h.fetching, h.revoked, h.reads = true, false, 0
	return true
}

// noteHits passes a copy's reads on to nodedb doctor. REQUIRES: c.copies.mu.
func (c *Coordinator) noteHits(table row.StorageID, key []byte, h *hotCopy) {
	if h.hits > 0 {
		c.recent.NoteCopied(table, key, int64(h.hits))
		h.hits = 0
	}
}

// fetchCopy reads a page under leases, and keeps it.
func (c *Coordinator) fetchCopy(view *view.View, r *coordinator.ReadRequest, whole bool, h *hotCopy) {
	c.stats.CopyFetches.Add(1)
	p := &leasedPage{asked: time.Now(), epoch: view.AdmissionEpoch()}
	c.readLeased(view, r, func(page []byte, err error) {
		var stop *row.Position
		if p.bytes = page; err == nil && whole {
			p.header, p.rows, stop, err = splitPartition(page)
		}
		c.copies.fetched(h, p, stop != nil || len(page) > maxCopy, err)
		if errors.Is(err, errDiffering) { // perhaps in rows that no client reads; an ordinary read repairs them
			r.Others = -1 // it stands for no client's read
			c.core.SendRead(context.Background(), r, time.Now().Add(c.core.Timeouts().Read), func([]byte, error) {})
		}
	})
}

// fetched ends a fetch.
func (s *copies) fetched(h *hotCopy, p *leasedPage, large bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h.fetching = false
	switch {
	case err == nil && large:
		h.large, h.next = true, time.Now().Add(largePause)
	case err != nil || h.revoked || s.mu.bytes-h.page.size()+p.size() > maxCopiedBytes:
		h.pause = min(max(2*h.pause, minFetchPause), maxFetchPause)
		h.next = time.Now().Add(h.pause)
	default:
		h.large, h.pause = false, 0
		s.setPage(h, p)
	}
}

// setPage replaces a copy's page. REQUIRES: s.mu.
func (s *copies) setPage(h *hotCopy, p *leasedPage) {
	s.mu.bytes += p.size() - h.page.size()
	h.page = p
}

// drop voids the copies of a partition. Their next fetch leaves time for the write that has caused this.
func (s *copies) drop(p pressure.Partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range s.mu.of[p] {
		s.setPage(h, nil)
		h.revoked = true
		if next := time.Now().Add(minFetchPause); next.After(h.next) {
			h.next = next
		}
	}
}

// sweepCopies forgets the copies that nobody reads. Its timer runs while there are any.
func (c *Coordinator) sweepCopies() {
	s := &c.copies
	s.mu.Lock()
	defer s.mu.Unlock()
	for p, named := range s.mu.of {
		for name, h := range named {
			if h.fetching || time.Since(h.used) < copyIdle {
				continue
			}
			c.noteHits(p.Table, []byte(p.Key), h)
			s.setPage(h, nil)
			s.mu.count--
			delete(named, name)
		}
		if len(named) == 0 {
			delete(s.mu.of, p)
		}
	}
	if s.mu.count > 0 {
		time.AfterFunc(copyIdle, c.sweepCopies)
	}
}
