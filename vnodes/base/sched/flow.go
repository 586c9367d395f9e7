package sched

import (
	"context"
	"strconv"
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

// RecoveryUrgency is that of work which restores a lost replica. It gets 5/13 of a saturated node, so that requests
// take less than twice as long.
const RecoveryUrgency = 4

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
	at := strings.LastIndexByte(address, ':') + 1
	port, _ := strconv.ParseUint(address[at:], 10, portBits) // without a port, a host has one connection
	return hash(address[:at])<<portBits | port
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

	scheduler  *Scheduler
	tag        Tag
	account    *account
	holdsLocks func() bool // may be nil
	task       *Task       // see Join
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

// Tag returns the flow's tag, with its present urgency.
func (f *Flow) Tag() Tag {
	if f == nil {
		return Tag{}
	}
	tag := f.tag
	tag.Urgency = max(tag.Urgency, uint8(f.account.urgency.Load()))
	if f.holdsLocks != nil && f.holdsLocks() {
		tag.Urgency = 1
	}
	return tag
}

// Role returns the owner of a client's flow, and "" for any other.
func (f *Flow) Role() string {
	if f == nil || f.account.job {
		return ""
	}
	return f.tag.Owner
}

// Attach returns a context for the flow's work that has another parent, as a query that outlives its request needs.
func (f *Flow) Attach(parent context.Context) context.Context {
	if f == nil {
		return parent
	}
	return f.derive(parent, f.tag.Class)
}

func (f *Flow) derive(parent context.Context, class Class) *Flow {
	derived := *f
	derived.Context, derived.tag.Class = parent, class
	return &derived
}

// AsBulk marks a client's request as long before it has begun. Other classes stay as they are.
func AsBulk(ctx context.Context) context.Context {
	if f := From(ctx); f != nil && f.tag.Class == Short {
		return f.derive(ctx, Bulk)
	}
	return ctx
}

// AsControl returns a context whose work never waits. It is for work under a mutex, or inside a round of Paxos.
func AsControl(ctx context.Context) context.Context {
	if f := From(ctx); f != nil && f.tag.Class != Control {
		return f.derive(ctx, Control)
	}
	return ctx
}

// WithLocks returns a context for a session that may hold locks. While holds reports true, other clients may be waiting
// for the session, so it runs with the default shares and apart from the rest of its role.
func WithLocks(ctx context.Context, holds func() bool) context.Context {
	f := From(ctx)
	if f == nil {
		return ctx
	}
	derived := f.derive(ctx, f.tag.Class)
	derived.holdsLocks = holds
	return derived
}

// The sizes of requests, for Admit.
const (
	// RequestBytes of a request add 1 to its size.
	RequestBytes = 4 << 10
	// StatementSize is that of a statement that is parsed, or that runs as SQL.
	StatementSize = 4
	// httpSize is that of an HTTP request.
	httpSize = 8
)

// AdmitHTTP admits an HTTP request of a role, with a body of so many bytes, and returns its context.
func (s *Scheduler) AdmitHTTP(ctx context.Context, role, address string, bytes int64) context.Context {
	const mostBytes = 16 << 20 // a larger body arrives over a long time, and is paced as it does
	ctx = s.ForClient(ctx, role, address)
	Admit(ctx, httpSize+int(min(max(bytes, 0), mostBytes)/RequestBytes))
	return ctx
}

// Admit lets short requests begin, and returns how long they had to wait. size is their estimated cost, as a number of
// prepared reads of one row. They wait only while the CPU is saturated and other clients compete for it, and no longer
// than until ctx ends.
func Admit(ctx context.Context, size int) time.Duration {
	f := From(ctx)
	if f == nil {
		return 0
	}
	s := f.scheduler
	s.noteClient(f)
	total := f.account.requests.Add(int64(size))
	if probe := total%probeEvery < int64(size); !probe && s.shortWaiting.Load() == 0 {
		return 0
	}
	return s.admit(ctx, f, size)
}
