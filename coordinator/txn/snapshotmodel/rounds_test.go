package snapshotmodel

import "slices"

// This file is the commit protocol, after ../transactor.go, ../recovery.go and ../../acceptor/rounds.go.

// set is a set of transactions. A partition's rows are the set of those that wrote to it, so no write hides another.
type set uint64

const maxTxns = 63

// txn is an attempt that has got as far as its votes. With one partition, it is a lightweight transaction.
type txn struct {
	bit           set
	origin, stamp int // origin is the ballot of the attempt
	parts         []int
	writes        [partitions]bool
	follows       set // what its partitions held
}

// value is a proposal: a vote, or an empty value without txn.
type value struct {
	txn   *txn
	stamp int
}

// stored is what a replica has of a partition on disk.
type stored struct {
	promised, accepted, committed int
	value                         value // accepted
	stamp                         int   // of the committed value
	rows, markers                 set
}

type replica struct {
	disk [partitions]stored
	ring int

	open     [partitions]*txn
	promises [partitions]promise
	pins     []*pin
}

// request is what a replica does with a message. Its reply is the partition's state, unless it refuses.
type request func(r *replica) (reply stored, ok bool)

// ask sends a request to some replicas, and calls done with the replies of a quorum, or with nil after a timeout.
func (w *world) ask(to []int, handle request, done func([]stored)) {
	var replies []stored
	ended := false
	end := func(result []stored) {
		if !ended {
			ended = true
			done(result)
		}
	}
	for _, at := range to {
		w.send(func() {
			reply, ok := handle(&w.replicas[at])
			w.send(func() {
				if !ok {
					end(nil)
				} else if replies = append(replies, reply); len(replies) == quorum {
					end(replies)
				}
			})
		})
	}
	w.after(timeout, func() { end(nil) })
}

// round is the steps of one ballot. Each step calls failed instead of next if it gets no quorum.
type round struct {
	*world
	ballot int
	to     []int // the replicas that prepares and accepts go to
	failed func()
	found  [partitions]found
}

// found is what the promises of a partition show.
type found struct {
	newest, stamp int
	allHave       bool   // each replica had accepted or committed newest
	open          *value // accepted and not committed
	rows, markers set
}

func (w *world) newRound(failed func()) *round {
	w.ballots++
	return &round{world: w, ballot: w.ballots, to: w.Perm(replicas)[:w.oneOf(quorum, replicas)], failed: failed}
}

// each runs a step on some partitions at once. Afterwards the coordinator may die.
func (r *round) each(parts []int, step func(part int, done func(ok bool)), next func()) {
	waiting, all := len(parts)+1, true
	done := func(ok bool) {
		all = all && ok
		switch waiting--; {
		case waiting > 0 || r.chance(r.deaths):
		case all:
			next()
		default:
			r.failed()
		}
	}
	for _, part := range parts {
		step(part, done)
	}
	done(true)
}

// begin gets promises, and brings the newest committed value to a quorum.
func (r *round) begin(part int, done func(bool)) {
	r.ask(r.to, func(at *replica) (stored, bool) {
		s := &at.disk[part]
		if r.ballot <= max(s.promised, s.committed) {
			return stored{}, false
		}
		s.promised = r.ballot
		reply := *s
		reply.stamp = max(reply.stamp, r.promised(at, part, r.ballot))
		return reply, true
	}, func(replies []stored) {
		f := found{allHave: true}
		for _, s := range replies {
			f.newest, f.stamp = max(f.newest, s.committed), max(f.stamp, s.stamp)
			f.rows, f.markers = f.rows|s.rows, f.markers|s.markers
		}
		var newest *value
		highest, behind := f.newest, false
		for _, s := range replies {
			behind = behind || s.committed != f.newest
			f.allHave = f.allHave && (s.accepted == f.newest || s.committed == f.newest)
			if s.accepted == f.newest {
				newest = &s.value
			} else if s.accepted > highest {
				highest, f.open = s.accepted, &s.value
			}
		}
		if r.found[part] = f; behind && newest != nil {
			r.commit(part, f.newest, *newest, done)
		} else {
			done(replies != nil)
		}
	})
}

func (r *round) accept(part int, v value, done func(bool)) {
	r.ask(r.to, func(at *replica) (stored, bool) {
		s := &at.disk[part]
		if r.ballot < max(s.promised, s.committed) || !r.accepts(at, part, r.ballot, v.txn) {
			return stored{}, false
		}
		s.promised, s.accepted, s.value = r.ballot, r.ballot, v
		r.watch(at, part)
		return *s, true
	}, func(replies []stored) {
		for _, s := range replies {
			r.found[part].markers |= s.markers
		}
		done(replies != nil)
	})
}

func (w *world) commit(part, ballot int, v value, done func(bool)) {
	to := w.Perm(replicas)
	if w.chance(w.commitLoss) {
		to = to[:quorum]
	}
	w.ask(to, func(at *replica) (stored, bool) {
		s := &at.disk[part]
		if t := v.txn; t != nil {
			if s.markers |= t.bit; t.writes[part] {
				s.rows |= t.bit
			}
		}
		if w.committed(at, part, ballot, v.txn); s.committed < ballot {
			if s.committed, s.stamp = ballot, v.stamp; s.accepted <= ballot {
				at.open[part] = nil
			}
		}
		return *s, true
	}, func(replies []stored) { done(replies != nil) })
}

// watch notes a partition's open vote, or that it has none. The replica recovers a vote that stays open.
func (w *world) watch(r *replica, part int) {
	s := &r.disk[part]
	t := s.value.txn
	if s.accepted <= s.committed {
		t = nil
	}
	if r.open[part] == t {
		return
	}
	if r.open[part] = t; t == nil {
		return
	}
	var due func()
	due = func() {
		if r.open[part] != t {
			return
		}
		w.after(timeout+w.IntN(2*timeout), due)
		w.recover(t, func(bool) {
			for i := range r.open {
				if r.open[i] == t {
					r.open[i] = nil
				}
			}
		}, func() {})
	}
	w.after(timeout/2+w.IntN(2*timeout), due)
}

// recover is one round of recovery. It proposes the votes again, or fences the partitions that lack them and aborts.
func (w *world) recover(t *txn, ended func(committed bool), failed func()) {
	r := w.newRound(failed)
	marked := func() bool {
		return slices.ContainsFunc(r.found[:], func(f found) bool { return f.markers&t.bit != 0 })
	}
	r.each(t.parts, r.begin, func() {
		var have, fenced []int
		var values [partitions]value
		for _, part := range t.parts {
			f := r.found[part]
			if values[part] = (value{stamp: f.stamp}); f.open != nil {
				values[part] = *f.open
			}
			if values[part].txn == t {
				have = append(have, part)
			} else if !marked() {
				fenced = append(fenced, part)
			}
		}
		accept := func(part int, done func(bool)) { r.accept(part, values[part], done) }
		r.each(fenced, accept, func() {
			commit := len(fenced) == 0 || marked()
			if !commit {
				w.aborted |= t.bit
				w.tally.aborts++
				for _, part := range have {
					values[part] = value{stamp: max(r.found[part].stamp, t.stamp)}
				}
			}
			fenced = slices.DeleteFunc(fenced, func(part int) bool { return isVote(values[part]) }) // of another transaction
			r.each(have, accept, func() {
				r.each(slices.Concat(have, fenced), func(part int, done func(bool)) {
					r.commit(part, r.ballot, values[part], done)
				}, func() { ended(commit) })
			})
		})
	})
}

// isVote reports whether a value is of a transaction over several partitions.
func isVote(v value) bool { return v.txn != nil && len(v.txn.parts) > 1 }

// client is the coordinator of a transaction. It writes its first partition, and writes or only reads the others.
type client struct {
	*world
	parts          []int
	skew, attempts int
	known          [partitions]int // committed before the attempt began
}

func (w *world) newClient() *client {
	return &client{world: w, parts: w.Perm(partitions)[:w.oneOf(1, 2, 2, 3)], skew: w.oneOf(0, 0, busyTime/2, busyTime)}
}

func (c *client) retry() {
	if c.attempts++; c.attempts < 6 {
		c.after(c.IntN(10), c.attempt)
	}
}

func (c *client) attempt() {
	r := c.newRound(c.retry)
	r.each(c.parts, r.begin, func() {
		timely := true
		for _, part := range c.parts {
			f := r.found[part]
			timely = timely && (c.known[part] >= f.newest || f.allHave)
			if c.known[part] = f.newest; f.open != nil {
				c.finish(r, part, *f.open)
				return
			}
		}
		if !timely || len(c.txns) == maxTxns {
			c.retry()
			return
		}
		c.vote(r)
	})
}

// finish ends an earlier round that an attempt has found open.
func (c *client) finish(r *round, part int, v value) {
	if isVote(v) {
		c.recover(v.txn, func(bool) { c.retry() }, c.retry)
		return
	}
	r.accept(part, v, func(ok bool) {
		if ok {
			r.commit(part, r.ballot, v, func(bool) { c.retry() })
		}
	})
}

func (c *client) vote(r *round) {
	t := &txn{bit: 1 << len(c.txns), origin: r.ballot, stamp: c.now + c.skew, parts: c.parts}
	lowest := 0
	for i, part := range c.parts {
		t.writes[part] = i == 0 || c.chance(75)
		t.follows |= r.found[part].rows
		lowest = max(lowest, r.found[part].stamp+1)
	}
	for _, earlier := range c.txns {
		if t.follows&earlier.bit != 0 {
			lowest = max(lowest, earlier.stamp+1)
		}
	}
	if c.mistake != clockStamps {
		t.stamp = max(t.stamp, lowest)
	}
	c.txns = append(c.txns, t)
	v := value{t, t.stamp}
	conclude := func(committed bool) {
		if !committed {
			c.retry()
			return
		}
		c.acknowledged |= t.bit // as early as at consistency level ANY
		for _, part := range t.parts {
			c.commit(part, t.origin, v, func(bool) {})
		}
	}
	r.failed = func() { c.recover(t, conclude, func() {}) }
	r.each(t.parts, func(part int, done func(bool)) { r.accept(part, v, done) }, func() { conclude(true) })
}

// restart loses a replica's memory. It finds its open votes before it takes part in a snapshot.
func (w *world) restart(r *replica) {
	for _, p := range r.pins {
		p.gone = true
	}
	*r = replica{disk: r.disk, ring: r.ring}
	for part := 0; part < partitions && w.mistake != votesForgotten; part++ {
		w.watch(r, part)
	}
}

// repair stands for hints and repairs, which write rows without a round. Pins don't learn of them.
func (w *world) repair() {
	from, to, part := w.IntN(replicas), w.IntN(replicas), w.IntN(partitions)
	w.replicas[to].disk[part].rows |= w.replicas[from].disk[part].rows
}

// changeRing starts an epoch in which the partitions have the same replicas.
func (w *world) changeRing() {
	for at := range w.replicas {
		w.after(w.IntN(10), func() { w.replicas[at].ring++ })
	}
}
