package replica

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/pressure"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// maxLeasedPartitions bounds the partitions that a replica watches. Each has at most one lease for each node.
	maxLeasedPartitions = 1024
	// leaseWatch is how long a partition's writes are counted after the last request for a lease. It is longer than the
	// longest pause between a holder's requests.
	leaseWatch = 3 * time.Second

	// Each write adds writeDebt to its partition's debt, up to maxDebt, and time pays it off. Leases are granted while the
	// debt is at most leasableDebt. That allows 20 writes a second, and four in a row.
	writeDebt    = 50 * time.Millisecond
	leasableDebt = 4 * writeDebt
	maxDebt      = time.Second
	// silentPause is how long a holder gets no lease on a partition after a revocation has failed to reach it.
	silentPause = 10 * time.Second

	// leasesEntry is in the store's system entries from before the first lease of a process until the next start.
	leasesEntry = "leases"
)

// LeaseStore is the part of the store that keeps writes from leased partitions (storeapi.Leases).
type LeaseStore interface {
	SetLeases(storeapi.Leases)
	Unchanging(row.StorageID, vnodes.Token) bool
	TryApply(ms []row.Mutation, pairs []storeapi.Pair, done func(error))
}

var errNoLease = &rpc.RemoteError{Code: rpc.CodeNotReady, Message: "the replica grants no read lease on the partition now"}

// leases are this replica's promises not to change partitions, of which other nodes keep copies (../hot/DESIGN.md, "Copies
// under leases"). It implements storeapi.Leases.
//
// Invariants:
//  1. A lease is recorded before its read, and only kept if no write of the partition is in progress.
//  2. A lease ends when its holder has acknowledged its revocation, or message.LeaseTerm after its last renewal.
//  3. A lease is in flight under the view that it was granted in, so a ring change waits for it.
//  4. The store consults the leases exactly while there are watched partitions.
type leases struct {
	r        *Replica
	recorded atomic.Int32 // the state of leasesEntry
	stats    LeaseStats

	mu struct {
		sync.Mutex
		partitions map[pressure.Partition]*leasedPartition
	}
}

// The states of leases.recorded.
const (
	unrecorded = iota
	recording
	recorded
)

// LeaseStats counts a replica's read leases.
type LeaseStats struct {
	// Granted includes renewals. Revoked counts the leases that a write had to end, and Outwaited those of them whose
	// holder did not answer.
	Granted, Revoked, Outwaited atomic.Int64
}

// leasedPartition is a partition for which a lease was requested lately.
type leasedPartition struct {
	name    pressure.Partition
	leases  []*lease
	waiting int // writes
	asked   time.Time
	paidAt  time.Time                   // when the debt of its writes will be zero
	silent  map[vnodes.HostID]time.Time // until when holders are refused
}

type lease struct {
	holder   rpc.Peer
	epoch    uint64 // of the view
	admitted view.Admitted
	until    time.Time
	timer    *time.Timer
	revoked  bool
	ended    chan struct{}
}

// LeaseStats returns the counters of read leases.
func (r *Replica) LeaseStats() *LeaseStats { return &r.leases.stats }

// OutwaitLeases waits until the leases of the previous process have ended, if it granted any. Call it before the store
// gets its first write.
func (r *Replica) OutwaitLeases() error {
	entry, err := r.Store.GetSystem(leasesEntry)
	if err != nil || entry == nil {
		return err
	}
	time.Sleep(message.LeaseTerm)
	return r.Store.PutSystem(storeapi.Pair{Key: leasesEntry})
}

// record reports whether the next process will outwait this one's leases.
func (s *leases) record() bool {
	if s.recorded.CompareAndSwap(unrecorded, recording) {
		state := int32(recorded)
		if s.r.Store.PutSystem(storeapi.Pair{Key: leasesEntry, Value: []byte{1}}) != nil {
			state = unrecorded
		}
		s.recorded.Store(state)
	}
	return s.recorded.Load() == recorded
}

// grant gives or renews the lease that a read asks for. It may wait for the disk.
func (s *leases) grant(m *message.ReadMessage) error {
	if s.r.Leasing == nil || m.Spec.Key == nil || s.mayMeetLargeRow(&m.Spec) || !s.record() {
		return errNoLease
	}
	view, admitted := s.r.Admission.Enter(s.r.Cluster)
	err := s.r.owns(view, &m.Fence, m.Spec.Storage)
	if err == nil {
		admitted, err = s.add(m, view.Epoch, admitted)
	}
	admitted.Leave()
	return err
}

// mayMeetLargeRow reports whether a read's page may be far too large for a copy. A holder asks for rows that no client
// reads, and has no memory budget for the answer.
func (s *leases) mayMeetLargeRow(spec *storeapi.ReadSpec) bool {
	return s.r.LargestRow(spec) > 0
}

// add records a lease. It returns the admission, unless a new lease has taken it over.
func (s *leases) add(m *message.ReadMessage, epoch uint64, admitted view.Admitted) (view.Admitted, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	p := s.watch(pressure.Partition{Table: m.Spec.Storage, Key: string(m.Spec.Key)}, now)
	if p == nil || p.waiting > 0 || p.paidAt.Sub(now) > leasableDebt || now.Before(p.silent[m.Holder.ID]) {
		return admitted, errNoLease
	}
	// A write that begins from here on finds the lease, because Permit waits for s.mu.
	if !s.r.Leasing.Unchanging(m.Spec.Storage, m.Spec.Token) {
		return admitted, errNoLease
	}
	i := slices.IndexFunc(p.leases, func(l *lease) bool { return l.holder.ID == m.Holder.ID })
	if i >= 0 && p.leases[i].epoch != epoch { // renewals would hold a ring change back for ever
		return admitted, errNoLease
	}
	s.stats.Granted.Add(1)
	if i >= 0 {
		p.leases[i].holder, p.leases[i].until = *m.Holder, now.Add(message.LeaseTerm)
		return admitted, nil
	}
	l := &lease{holder: *m.Holder, epoch: epoch, admitted: admitted, until: now.Add(message.LeaseTerm), ended: make(chan struct{})}
	l.timer = time.AfterFunc(message.LeaseTerm, func() { s.end(p, l, false) })
	p.leases = append(p.leases, l)
	return view.Admitted{}, nil
}

// watch returns a partition's state, or nil if there is no room for it. REQUIRES: s.mu.
func (s *leases) watch(name pressure.Partition, now time.Time) *leasedPartition {
	p := s.mu.partitions[name]
	if p == nil {
		if len(s.mu.partitions) >= maxLeasedPartitions {
			return nil
		}
		if len(s.mu.partitions) == 0 {
			s.mu.partitions = map[pressure.Partition]*leasedPartition{}
			s.r.Leasing.SetLeases(s)
			time.AfterFunc(leaseWatch, s.sweep)
		}
		p = &leasedPartition{name: name, silent: map[vnodes.HostID]time.Time{}}
		s.mu.partitions[name] = p
	}
	p.asked = now
	return p
}

// sweep forgets the partitions that nobody asks for. Its timer runs while there are any.
func (s *leases) sweep() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, p := range s.mu.partitions {
		if len(p.leases) == 0 && p.waiting == 0 && time.Since(p.asked) >= leaseWatch {
			delete(s.mu.partitions, name)
		}
	}
	if len(s.mu.partitions) == 0 {
		s.r.Leasing.SetLeases(nil)
		return
	}
	time.AfterFunc(leaseWatch, s.sweep)
}

// end ends a lease whose holder has dropped its copies, or whose time is up.
func (s *leases) end(p *leasedPartition, l *lease, dropped bool) {
	s.mu.Lock()
	i := slices.Index(p.leases, l)
	if left := time.Until(l.until); i < 0 || !dropped && left > 0 {
		if i >= 0 { // it was renewed
			l.timer.Reset(left)
		}
		s.mu.Unlock()
		return
	}
	if l.revoked && !dropped {
		s.stats.Outwaited.Add(1)
	}
	p.leases = slices.Delete(p.leases, i, i+1)
	l.timer.Stop()
	s.mu.Unlock()
	l.admitted.Leave()
	close(l.ended)
}

// of returns the state of a mutation's partition, or nil. REQUIRES: s.mu.
func (s *leases) of(m *row.Mutation) *leasedPartition {
	return s.mu.partitions[pressure.Partition{Table: m.Storage, Key: string(m.Key)}]
}

// Permit implements storeapi.Leases.
func (s *leases) Permit(ms []row.Mutation) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	watched := false
	for i := range ms {
		if p := s.of(&ms[i]); p != nil && len(p.leases) > 0 {
			return false
		} else if p != nil {
			watched = true
		}
	}
	for i := 0; watched && i < len(ms); i++ {
		if p := s.of(&ms[i]); p != nil {
			now := time.Now()
			p.paidAt = now.Add(min(max(p.paidAt.Sub(now), 0)+writeDebt, maxDebt))
		}
	}
	return true
}

// Revoke implements storeapi.Leases.
func (s *leases) Revoke(ms []row.Mutation) (release func()) {
	s.mu.Lock()
	var partitions []*leasedPartition
	for i := range ms {
		if p := s.of(&ms[i]); p != nil && !slices.Contains(partitions, p) {
			partitions = append(partitions, p)
		}
	}
	return s.revoke(partitions)
}

// RevokeTable implements storeapi.Leases.
func (s *leases) RevokeTable(id row.StorageID) (release func()) {
	s.mu.Lock()
	var partitions []*leasedPartition
	for name, p := range s.mu.partitions {
		if name.Table == id {
			partitions = append(partitions, p)
		}
	}
	slices.SortFunc(partitions, func(a, b *leasedPartition) int { return strings.Compare(a.name.Key, b.name.Key) })
	return s.revoke(partitions)
}

// revoke ends the leases of partitions, and waits for that. REQUIRES: s.mu; it is unlocked.
func (s *leases) revoke(partitions []*leasedPartition) (release func()) {
	var sends []func()
	var ends []chan struct{}
	for _, p := range partitions {
		p.waiting++
		for _, l := range p.leases {
			ends = append(ends, l.ended)
			if !l.revoked {
				l.revoked = true
				sends = append(sends, func() { s.send(p, l) })
			}
		}
	}
	s.mu.Unlock()
	for _, send := range sends {
		send()
	}
	for _, ended := range ends {
		<-ended
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, p := range partitions {
			p.waiting--
		}
	}
}

// send revokes a lease. A holder that cannot be reached may still serve its clients, so an error ends nothing.
func (s *leases) send(p *leasedPartition, l *lease) {
	s.stats.Revoked.Add(1)
	s.r.Revoke(l.holder, p.name, func(err error) {
		if err == nil {
			s.end(p, l, true)
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		p.silent[l.holder.ID] = time.Now().Add(silentPause)
	})
}
