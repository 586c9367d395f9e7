package sched

import (
	"maps"

	"github.com/nodedb/nodedb/vnodes/base/workers"
)

const (
	// lookAhead is how many of an owner's waiting clients are searched for one that runs nothing.
	lookAhead = 4
	// maxIdleClients is how many clients without work are remembered, which saves their allocations.
	maxIdleClients = 4096
)

// Slots bounds the jobs that have begun, since each holds a goroutine and memory while it waits for its slices.
// Each class has slots of its own. Within a class, owners take turns as Fits allows, and so do an owner's clients.
// It is pure, and does no locking.
type Slots[T any] struct {
	Limit    int  // of each class
	PerOwner bool // each owner has the whole limit, for a limit that is too low to divide

	// ShortLimit replaces Limit for the classes Control and Short, if it is higher.
	ShortLimit int

	totals  [classes]count
	owners  map[Tag]*slotOwner[T]
	clients map[Tag]*Slot[T]
	last    *Slot[T]
	turns   workers.Queue[*slotOwner[T]] // those with queued jobs
	all     count
}

type count struct{ queued, running int }

type slotOwner[T any] struct {
	count
	class *count
	short bool
	turns workers.Queue[*Slot[T]] // its clients with queued jobs
}

// Slot is the client of a running job, for Release.
type Slot[T any] struct {
	tag     Tag
	owner   *slotOwner[T]
	jobs    workers.Queue[T]
	running int
}

// Most returns the most jobs that can run at once, without PerOwner.
func (s *Slots[T]) Most() int { return 2 * max(s.Limit, s.ShortLimit) * int(classes) }

// Len returns the number of queued jobs.
func (s *Slots[T]) Len() int { return s.all.queued }

func (s *Slots[T]) client(tag Tag) *Slot[T] {
	tag.Class = min(tag.Class, classes-1)
	if s.last != nil && s.last.tag == tag {
		return s.last
	}
	if s.last = s.clients[tag]; s.last != nil {
		return s.last
	}
	if s.clients == nil {
		s.owners, s.clients = map[Tag]*slotOwner[T]{}, map[Tag]*Slot[T]{}
	}
	if len(s.clients) > maxIdleClients+s.all.queued+s.all.running {
		maps.DeleteFunc(s.clients, func(_ Tag, c *Slot[T]) bool { return c.running+c.jobs.Len() == 0 })
		maps.DeleteFunc(s.owners, func(_ Tag, o *slotOwner[T]) bool { return o.count == count{} })
	}
	key := tag
	key.Client = 0
	if s.owners[key] == nil {
		s.owners[key] = &slotOwner[T]{class: &s.totals[tag.Class], short: tag.Class == Short || tag.Class == Control}
	}
	s.last = &Slot[T]{tag: tag, owner: s.owners[key]}
	s.clients[tag] = s.last
	return s.last
}

// Queued counts the queued jobs of a tag's class: those of its owner, and all.
func (s *Slots[T]) Queued(tag Tag) (own, all int) {
	o := s.client(tag).owner
	return o.queued, o.class.queued
}

// Push queues a job.
func (s *Slots[T]) Push(tag Tag, job T) {
	c := s.client(tag)
	if c.jobs.Push(job); c.jobs.Len() == 1 {
		c.owner.turns.Push(c)
	}
	if s.add(c, 1, 0); c.owner.queued == 1 {
		s.turns.Push(c.owner)
	}
}

func (s *Slots[T]) add(c *Slot[T], queued, running int) {
	c.running += running
	for _, n := range [...]*count{&c.owner.count, c.owner.class, &s.all} {
		n.queued += queued
		n.running += running
	}
}

// Ready reports whether a queued job may begin. If so, that job is first in the turns.
func (s *Slots[T]) Ready() bool {
	for range s.turns.Len() {
		o := *s.turns.First()
		if s.mayBegin(o) {
			return true
		}
		s.turns.Take()
		s.turns.Push(o)
	}
	return false
}

func (s *Slots[T]) mayBegin(o *slotOwner[T]) bool {
	if s.PerOwner {
		return o.running < s.Limit
	}
	limit := s.Limit
	if o.short {
		limit = max(limit, s.ShortLimit)
	}
	return Fits(o.running, o.class.running, limit) || o.class.running < limit+limit/4 && o.findIdleClient()
}

// findIdleClient gives the turn to a client that runs nothing. Such a client doesn't wait for its owner's other jobs.
func (o *slotOwner[T]) findIdleClient() bool {
	for i := range min(o.turns.Len(), lookAhead) {
		if c, first := o.turns.At(i), o.turns.First(); (*c).running == 0 {
			*c, *first = *first, *c
			return true
		}
	}
	return false
}

// Take begins the next job. The slot is nil if no job may begin.
func (s *Slots[T]) Take() (job T, slot *Slot[T]) {
	if !s.Ready() {
		return job, nil
	}
	o, _ := s.turns.Take()
	c, _ := o.turns.Take()
	if job, _ = c.jobs.Take(); c.jobs.Len() > 0 {
		o.turns.Push(c)
	}
	if s.add(c, -1, 1); o.queued > 0 {
		s.turns.Push(o)
	}
	return job, c
}

// Release ends a job. slot may be nil.
func (s *Slots[T]) Release(slot *Slot[T]) {
	if slot != nil {
		s.add(slot, 0, -1)
	}
}
