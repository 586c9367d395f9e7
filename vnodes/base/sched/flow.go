package sched

import (
	"context"
	"strings"
	"time"
)

// Class is a kind of work. Only append to this list: it is on the wire.
type Class uint8

// The classes.
const (
	Short       Class = iota // a client's request, until it has used up its first slice
	Bulk                     // scans, large transfers, and any other request after its first slice
	Maintenance              // work that a node does by itself
	Control                  // votes and other work that must not wait
	classes
)

// String returns the name that operators see.
func (c Class) String() string { return [...]string{"short", "bulk", "maintenance", "control"}[c] }

// MaxUrgency gives a job as much CPU as all clients together.
const MaxUrgency = clientsWeight - 1

// Tag says whose work something is. It travels with requests between nodes.
type Tag struct {
	Class Class
	// Urgency is from 0 to MaxUrgency. A job has it when it is behind, and a client while it holds locks.
	Urgency uint8
	// Owner is a role, or the name of a maintenance job. It is empty for clients without a login.
	Owner string
	// Client tells an owner's clients apart; see ClientAt.
	Client uint64
}

// portBits is the part of Tag.Client that tells the connections of one host apart.
const portBits = 16

// ClientAt returns the Tag.Client of a connection from "host:port".
func ClientAt(address string) uint64 {
	colon := max(strings.LastIndexByte(address, ':'), 0)
	return hash(address[:colon])<<portBits | hash(address[colon:])&(1<<portBits-1)
}

// hash is FNV-1a.
func hash(s string) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(s) {
		h = (h ^ uint64(s[i])) * 1099511628211
	}
	return h
}

// Flow is the work of one tag on one node. It is safe for concurrent use. The work of a nil flow never waits.
type Flow struct {
	context.Context // the flow is its own context, which saves requests an allocation

	scheduler *Scheduler
	tag       Tag
	account   *account
}

type flowKey struct{}

// Value implements context.Context.
func (f *Flow) Value(key any) any {
	if key == (flowKey{}) {
		return f
	}
	return f.Context.Value(key)
}

// With returns a context whose work is scheduled under a tag. A nil scheduler returns ctx.
func (s *Scheduler) With(ctx context.Context, tag Tag) context.Context {
	if s == nil {
		return ctx
	}
	if tag.Class >= classes { // from a newer release
		tag.Class = Bulk
	}
	tag.Urgency = min(tag.Urgency, MaxUrgency)
	return &Flow{Context: ctx, scheduler: s, tag: tag, account: s.accounts.of(tag)}
}

// ForClient returns a context for the requests of a role, from a connection at "host:port".
func (s *Scheduler) ForClient(ctx context.Context, role, address string) context.Context {
	return s.With(ctx, Tag{Owner: role, Client: ClientAt(address)})
}

// ForJob returns a context for a maintenance job.
func (s *Scheduler) ForJob(ctx context.Context, job string) context.Context {
	return s.With(ctx, Tag{Class: Maintenance, Owner: job})
}

// From returns the flow of a context, or nil.
func From(ctx context.Context) *Flow {
	f, _ := ctx.Value(flowKey{}).(*Flow)
	return f
}

// Scheduler returns the flow's scheduler, or nil.
func (f *Flow) Scheduler() *Scheduler {
	if f == nil {
		return nil
	}
	return f.scheduler
}

// Tag returns the flow's tag, with the present urgency of its job.
func (f *Flow) Tag() Tag {
	if f == nil {
		return Tag{}
	}
	tag := f.tag
	tag.Urgency = max(tag.Urgency, uint8(f.account.urgency.Load()))
	return tag
}

// Role returns the owner of a client's flow, and "" for any other.
func (f *Flow) Role() string {
	if f == nil || f.account.job {
		return ""
	}
	return f.tag.Owner
}

// AsBulk marks a client's request as long before it has begun. Other classes stay as they are.
func AsBulk(ctx context.Context) context.Context {
	f := From(ctx)
	if f == nil || f.tag.Class != Short {
		return ctx
	}
	bulk := *f
	bulk.Context, bulk.tag.Class = ctx, Bulk
	return &bulk
}

// AsControl returns a context whose work never waits. It is for work under a mutex, or inside a round of Paxos.
func AsControl(ctx context.Context) context.Context {
	f := From(ctx)
	if f == nil || f.tag.Class == Control {
		return ctx
	}
	control := *f
	control.Context, control.tag.Class = ctx, Control
	return &control
}

// RequestBytes is the size of a request that costs twice as much as an empty one.
const RequestBytes = 4 << 10

// Admit lets short requests begin, and returns how long they had to wait. size is their estimated cost, as a number of
// prepared reads of one row. They wait only while the CPU is saturated and other clients compete for it, and no longer
// than until the flow's context ends.
func (f *Flow) Admit(size int) time.Duration {
	if f == nil {
		return 0
	}
	s := f.scheduler
	s.noteClient(f)
	total := f.account.requests.Add(int64(size))
	if probe := total%probeEvery < int64(size); !probe && s.shortWaiting.Load() == 0 {
		return 0
	}
	return s.admit(f, size)
}
