// Package timeline keeps the last day of a node's key metrics and events, and merges those of several nodes into the
// series that the console draws. Start reading at Store; Merger and Recorder build on it.
//
// A node samples its counters every SampleSeconds, at multiples of that interval by the wall clock, so that the samples
// of all nodes line up without coordination. Nothing is replicated: a query asks every member for an Excerpt. Storing
// the samples in a table was rejected, because the graphs are needed most when the cluster cannot take writes.
//
// Invariants:
//
//  1. Points hold counts and histograms, never rates or percentiles, so they can be added over time and over nodes.
//  2. Memory is bounded by tiers, MaxTables and MaxEvents.
//  3. A sum that lacks a node's part is marked partial.
//  4. Only Recorder has a clock, I/O or a lock.
package timeline

import "slices"

const (
	// SampleSeconds is the interval between samples.
	SampleSeconds = 2
	// KeptSeconds is how far back a node's history reaches.
	KeptSeconds = 24 * 3600
	// MaxTables is how many tables a point counts reads of, and writes of. The busiest are kept.
	MaxTables = 64
	// MaxEvents is how many schema changes a node keeps, and how many other events.
	MaxEvents = 250
	// maxSteps bounds the length of a series.
	maxSteps = 300
)

// tiers lists the resolutions, finest first. Each step is a multiple of the one before. Every sample goes into all.
var tiers = [...]struct{ step, span int64 }{{SampleSeconds, 15 * 60}, {30, 3 * 3600}, {300, KeptSeconds}}

// Point is what happened on a node during one step. Its msgpack names are on disk and on the wire.
type Point struct {
	Start int64 `msgpack:"t"` // Unix seconds

	Requests  Counts[string] `msgpack:"q,omitempty"` // by operation
	Errors    Counts[string] `msgpack:"e,omitempty"` // by kind
	Latency   Counts[int64]  `msgpack:"l,omitempty"` // by the upper bound of the bucket, in nanoseconds
	Reads     Counts[string] `msgpack:"r,omitempty"` // by KEYSPACE.TABLE
	Writes    Counts[string] `msgpack:"w,omitempty"`
	Truncated bool           `msgpack:"x,omitempty"` // more than MaxTables tables were in use
	CPUMicros int64          `msgpack:"c,omitempty"`

	// Gauges, in bytes: the highest value sampled during the step.
	Memory    int64 `msgpack:"m,omitempty"`
	Data      int64 `msgpack:"d,omitempty"`
	CommitLog int64 `msgpack:"g,omitempty"`
	Debt      int64 `msgpack:"b,omitempty"`
	// WithMemtables is Data plus the writes that are not flushed yet. It is 0 in the points of an earlier release.
	WithMemtables int64 `msgpack:"u,omitempty"`
}

// since turns a reading (see Options.Read) into a sample.
func (p Point) since(earlier Point) Point {
	p.Requests = p.Requests.since(earlier.Requests)
	p.Errors = p.Errors.since(earlier.Errors)
	p.Latency = p.Latency.since(earlier.Latency)
	p.CPUMicros = max(0, p.CPUMicros-earlier.CPUMicros)
	p.trim()
	return p
}

func (p *Point) trim() {
	p.Truncated = p.Truncated || max(len(p.Reads), len(p.Writes)) > MaxTables
	p.Reads, p.Writes = p.Reads.largest(MaxTables), p.Writes.largest(MaxTables)
}

// add adds another point's counters, and combines the gauges with a function.
func (p *Point) add(other Point, gauge func(a, b int64) int64) {
	p.Requests = p.Requests.plus(other.Requests)
	p.Errors = p.Errors.plus(other.Errors)
	p.Latency = p.Latency.plus(other.Latency)
	p.Reads = p.Reads.plus(other.Reads)
	p.Writes = p.Writes.plus(other.Writes)
	p.Truncated = p.Truncated || other.Truncated
	p.CPUMicros += other.CPUMicros
	p.Memory = gauge(p.Memory, other.Memory)
	if p.WithMemtables != 0 || other.WithMemtables != 0 {
		p.WithMemtables = gauge(p.dataWithMemtables(), other.dataWithMemtables())
	}
	p.Data = gauge(p.Data, other.Data)
	p.CommitLog = gauge(p.CommitLog, other.CommitLog)
	p.Debt = gauge(p.Debt, other.Debt)
	p.trim()
}

func (p *Point) dataWithMemtables() int64 { return max(p.Data, p.WithMemtables) }

func highest(a, b int64) int64 { return max(a, b) }

// extend adds a point of the same node to the step that it falls in.
func extend(points []Point, p Point, step int64) []Point {
	p.Start -= p.Start % step
	if n := len(points); n > 0 && points[n-1].Start == p.Start {
		points[n-1].add(p, highest)
		return points
	}
	return append(points, p)
}

// Store is one node's history. The zero value is empty.
type Store struct {
	Since  int64               `msgpack:"since"` // the start of the first sample ever; 0: there is none
	Tiers  [len(tiers)][]Point `msgpack:"tiers"`
	Events []Event             `msgpack:"events"`
}

// Add records a sample. Points are evicted by number and not by age, so a clock that jumps ahead erases nothing. If the
// clock is set back, the points that are now in the future are dropped.
func (s *Store) Add(sample Point) {
	if s.Since == 0 || sample.Start < s.Since {
		s.Since = sample.Start
	}
	for i, tier := range tiers {
		points := s.Tiers[i]
		for len(points) > 0 && points[len(points)-1].Start > sample.Start {
			points = points[:len(points)-1]
		}
		points = extend(points, sample, tier.step)
		const spare = 5 // for the steps at both ends of a range, which are rounded outward
		s.Tiers[i] = slices.Delete(points, 0, max(0, len(points)-int(tier.span/tier.step)-spare))
	}
}

// Note records an event. Schema changes have a bound of their own, so a migration does not push a failure out.
func (s *Store) Note(e Event) {
	s.Events = append(s.Events, e)
	alike := func(other Event) bool { return (other.Kind == SchemaChange) == (e.Kind == SchemaChange) }
	n := 0
	for _, other := range s.Events {
		if alike(other) {
			n++
		}
	}
	if n > MaxEvents {
		oldest := slices.IndexFunc(s.Events, alike)
		s.Events = slices.Delete(s.Events, oldest, oldest+1)
	}
}

// Query selects a part of a node's history. All times are Unix seconds.
type Query struct {
	From  int64  `msgpack:"from"`  // a multiple of Step
	To    int64  `msgpack:"to"`    // exclusive; the last step may be short
	Step  int64  `msgpack:"step"`  // 0: only the events
	Table string `msgpack:"table"` // KEYSPACE.TABLE: only this table's counts. Empty: all but the tables' counts.
}

// Plan returns the finest query for a time range that nodes can still answer. It cuts the range to what they keep.
func Plan(now, from, to int64) Query {
	const settle = 1 // seconds until every node has taken the sample that was due
	newest := (now - settle) / SampleSeconds * SampleSeconds
	to = min(to, newest)
	from = min(max(from, now-KeptSeconds), to)
	base := tiers[len(tiers)-1].step
	for _, tier := range slices.Backward(tiers[:]) {
		if now-from <= tier.span {
			base = tier.step
		}
	}
	step := base * max(1, (to-from+base*maxSteps-1)/(base*maxSteps))
	// An earlier range ends at a whole step, because stored points cannot be split.
	return Query{From: from - from%step, To: min(newest, (to+step-1)/step*step), Step: step}
}

// Excerpt is a node's answer to a Query.
type Excerpt struct {
	Since  int64   `msgpack:"since"`
	Points []Point `msgpack:"points"`
	Events []Event `msgpack:"events"`
}

// Excerpt answers a query.
func (s *Store) Excerpt(q Query) Excerpt {
	x := Excerpt{Since: s.Since}
	// The coarsest tier that fits supplies whole steps, and finer ones the rest of the last step.
	from := q.From
	for i, tier := range slices.Backward(tiers[:]) {
		if q.Step <= 0 || q.Step%tier.step != 0 {
			continue
		}
		to := q.To - q.To%tier.step
		for _, p := range s.Tiers[i] {
			if p.Start >= from && p.Start < to {
				x.Points = extend(x.Points, p.about(q.Table), q.Step)
			}
		}
		from = to
	}
	for _, e := range s.Events {
		if e.Time.Unix() >= q.From {
			x.Events = append(x.Events, e)
		}
	}
	return x
}

// about keeps the counts of one table or, without a table, all the rest.
func (p Point) about(table string) Point {
	if table != "" {
		return Point{Start: p.Start, Reads: p.Reads.only(table), Writes: p.Writes.only(table), Truncated: p.Truncated}
	}
	p.Reads, p.Writes, p.Truncated = nil, nil, false
	return p
}
