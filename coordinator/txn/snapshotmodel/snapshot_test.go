package snapshotmodel

import "slices"

// This file is the snapshot protocol, after ../snapshot.go and ../../acceptor/pins.go.

// page is the rows of all partitions.
type page [partitions]set

// unread is in a page that nobody has read.
const unread set = 1 << maxTxns

type promise struct{ ballot, floor, until int }

type pin struct {
	rows              page
	kept              page
	ring, highest, at int
	cut, sealed, gone bool
	parts             int // as in snapshot
}

type snapshot struct {
	required set // acknowledged before it began
	nodes    []int
	// parts is how many partitions it reads. The others stand for partitions on nodes that take no part: no pin sees them.
	parts int
	pins  [replicas]*pin

	first, latest [replicas]page // that a replica could return
	content       page
}

// takeSnapshot is the coordinator's part: pin, ask and cut.
func (w *world) takeSnapshot() {
	w.tally.snapshots++
	s := &snapshot{required: w.acknowledged, nodes: w.Perm(replicas)[:w.oneOf(quorum, replicas)]}
	s.parts = w.scope
	ring := w.replicas[s.nodes[0]].ring
	ask := func(at int, answer func(int)) {
		if p := s.pins[at]; !p.gone {
			answer(p.highest)
		}
	}
	cut := func(stamp int) {
		if stamp == 0 { // the pins lack nothing, and a cut at 0 has no effect
			w.publish(s)
			return
		}
		w.tally.cut++
		w.step(s, 6*timeout, func(at int, answer func(int)) { w.cut(&w.replicas[at], s.pins[at], stamp, answer) },
			func(int) { w.publish(s) })
	}
	w.step(s, 2*timeout, func(at int, answer func(int)) {
		s.pins[at] = &pin{ring: ring, parts: s.parts}
		w.pin(&w.replicas[at], s.pins[at], answer)
	}, func(highest int) {
		if w.mistake == noAsk {
			cut(highest)
		} else {
			w.step(s, 2*timeout, ask, cut)
		}
	})
}

// step sends a message to a snapshot's nodes, and keeps those that answer in time. It needs a quorum to go on.
func (w *world) step(s *snapshot, limit int, handle func(at int, answer func(int)), next func(highest int)) {
	to, highest, late, ended, deadline := s.nodes, 0, false, false, w.now+limit
	s.nodes = nil
	check := func() {
		if !ended && (len(s.nodes) == len(to) || late && len(s.nodes) >= quorum) {
			ended = true
			next(highest)
		}
	}
	for _, at := range to {
		w.send(func() {
			handle(at, func(stamp int) {
				w.send(func() {
					if !ended && w.now < deadline {
						s.nodes, highest = append(s.nodes, at), max(highest, stamp)
						check()
					}
				})
			})
		})
	}
	w.after(w.IntN(timeout), func() {
		late = true
		check()
	})
}

// publish lets reads begin.
func (w *world) publish(s *snapshot) {
	switch w.mistake {
	case lateGuest:
		s.required = w.acknowledged
	case outOfScope:
		s.parts = partitions
	}
	s.content = page{unread, unread, unread}
	for _, at := range s.nodes {
		if s.first[at] = s.content; !s.pins[at].gone {
			s.first[at] = w.page(s.pins[at])
		}
	}
	s.latest = s.first
	w.snapshots = append(w.snapshots, s)
}

// pin starts keeping commits, and pins the rows a moment later.
func (w *world) pin(r *replica, p *pin, answer func(int)) {
	r.ring = max(r.ring, p.ring) // the message waits for that
	first := func() {
		r.pins = append(r.pins, p)
		for _, t := range r.open[:p.parts] {
			if t != nil && w.mistake != openVotesIgnored {
				p.highest = max(p.highest, t.stamp)
			}
		}
	}
	second := func() {
		for part, s := range r.disk {
			p.rows[part] = s.rows
		}
	}
	if w.mistake == rowsFirst {
		first, second = second, first
	}
	first()
	w.after(w.IntN(6), func() {
		if second(); r.ring > p.ring {
			p.gone = true
		}
		if !p.gone {
			answer(p.highest)
		}
	})
}

// cut answers once no round may write at or below the cut any more.
func (w *world) cut(r *replica, p *pin, at int, answer func(int)) {
	p.cut, p.at = true, at
	var trySeal func()
	trySeal = func() {
		if p.gone {
			return
		}
		waits := slices.ContainsFunc(r.promises[:p.parts], func(given promise) bool { return given.floor < at && w.now < given.until })
		for part, t := range r.open[:p.parts] {
			switch {
			case t == nil || t.stamp > at || w.mistake == noWait:
			case w.mistake != votesAsCommits:
				waits = true
			case t.writes[part]:
				p.kept[part] |= t.bit
			}
		}
		if waits {
			w.after(1+w.IntN(8), trySeal)
			return
		}
		p.sealed = true
		answer(0)
	}
	trySeal()
}

// page is a pin's rows, merged with its commits up to the cut.
func (w *world) page(p *pin) page {
	rows := p.rows
	for _, t := range w.txns {
		if p.cut && (t.stamp <= p.at || w.mistake == keptAboveCut) {
			for part := range rows {
				rows[part] |= p.kept[part] & t.bit
			}
		}
	}
	return rows
}

// promised notes a promise, and returns the stamp that its round has to exceed. A cut's patience with a promise may end
// at any time.
func (w *world) promised(r *replica, part, ballot int) (floor int) {
	for _, p := range r.pins {
		if !p.gone && part < p.parts {
			floor = max(floor, p.at)
		}
	}
	r.promises[part] = promise{ballot, floor, w.now + w.oneOf(0, timeout)}
	return floor
}

func (r *replica) settle(part, ballot int) {
	if ballot >= r.promises[part].ballot {
		r.promises[part] = promise{}
	}
}

// accepts reports whether the pins allow a proposal. t is nil for an empty value.
func (w *world) accepts(r *replica, part, ballot int, t *txn) bool {
	if r.settle(part, ballot); t == nil || !t.writes[part] {
		return true
	}
	for _, p := range r.pins {
		if part >= p.parts {
			continue
		}
		p.highest = max(p.highest, t.stamp)
		switch {
		case p.gone || !p.sealed || t.stamp > p.at:
		case t.origin == ballot:
			if w.mistake != noRefusal {
				w.tally.refused++
				return false
			}
		case p.kept[part]&t.bit == 0 && w.mistake != noDrop:
			w.tally.dropped++
			p.gone = true
		}
	}
	return true
}

// committed gives a commit to the pins that may lack it.
func (w *world) committed(r *replica, part, ballot int, t *txn) {
	if r.settle(part, ballot); t == nil || !t.writes[part] {
		return
	}
	for _, p := range r.pins {
		switch {
		case part >= p.parts:
		case p.gone || p.kept[part]&t.bit != 0 || p.cut && t.stamp > p.at || p.sealed && w.mistake == frozenAtSeal:
		case p.sealed && p.ring != r.ring:
			p.gone = w.mistake != ringIgnored
		default:
			if p.highest = max(p.highest, t.stamp); w.mistake != noKeptCommits {
				p.kept[part] |= t.bit
			}
			if p.sealed {
				w.tally.lateCommits++
			}
		}
	}
}
