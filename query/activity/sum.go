package activity

import (
	"cmp"
	"slices"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// Statement sums up one role's runs of statements that differ only in their values.
type Statement struct {
	Statement    string  `json:"statement" doc:"with ? for each value"`
	Keyspace     string  `json:"keyspace"`
	Role         string  `json:"role"`
	Calls        int64   `json:"calls" doc:"the pages of a result are one call"`
	Errors       int64   `json:"errors"`
	Running      int64   `json:"running" doc:"the runs that /v1/queries lists now"`
	Seconds      float64 `json:"seconds" doc:"total time, with the runs in progress"`
	P99Seconds   float64 `json:"p99_seconds" doc:"of a request, which is a page for a result with several"`
	RowsRead     int64   `json:"rows_read"`
	RowsReturned int64   `json:"rows_returned"`
	Scans        bool    `json:"scans" doc:"a run has read a table without a key or an index, or was refused for that"`
}

// SlowStatement sums up slow runs that differ in their values alone.
type SlowStatement struct {
	Statement   string    `json:"statement" doc:"with ? for each value"`
	Keyspace    string    `json:"keyspace"`
	Times       int       `json:"times"`
	Seconds     float64   `json:"seconds" doc:"total time of all runs"`
	MostSeconds float64   `json:"most_seconds"`
	Last        time.Time `json:"last"`
}

// Orders are the measures by which statements can be sorted, by name.
var Orders = map[string]func(*Statement) float64{
	"time":   func(s *Statement) float64 { return s.Seconds },
	"calls":  func(s *Statement) float64 { return float64(s.Calls) },
	"errors": func(s *Statement) float64 { return float64(s.Errors) },
	"p99":    func(s *Statement) float64 { return s.P99Seconds },
	"rows":   func(s *Statement) float64 { return float64(s.RowsRead) },
}

// Sum adds up the statistics of several nodes. Its zero value is empty.
type Sum struct{ counts map[sumKey]*Counts }

type sumKey struct {
	key  uint64
	role string
}

// Add adds one node's statistics. It keeps none of the argument's maps.
func (s *Sum) Add(node []Counts) {
	if s.counts == nil {
		s.counts = map[sumKey]*Counts{}
	}
	for i := range node {
		c := &node[i]
		sum := s.counts[sumKey{c.Key, c.Role}]
		if sum == nil {
			sum = &Counts{Statement: c.Statement, Keyspace: c.Keyspace, Role: c.Role, Buckets: map[int]int64{}}
			s.counts[sumKey{c.Key, c.Role}] = sum
		}
		sum.add(c)
	}
}

func (c *Counts) add(other *Counts) {
	c.Scans = c.Scans || other.Scans
	c.Calls += other.Calls
	c.Errors += other.Errors
	c.Running += other.Running
	c.RowsRead += other.RowsRead
	c.RowsReturned += other.RowsReturned
	c.Time += other.Time
	c.SlowRuns += other.SlowRuns
	c.SlowTime += other.SlowTime
	c.Slowest, c.LastSlow = max(c.Slowest, other.Slowest), max(c.LastSlow, other.LastSlow)
	for bucket, n := range other.Buckets {
		c.Buckets[bucket] += n
	}
}

func (c *Counts) p99() time.Duration {
	var times metrics.Distribution
	for bucket, n := range c.Buckets {
		times.Counts[min(max(bucket, 0), metrics.NumBuckets-1)] += n
	}
	return min(times.Quantile(0.99), c.Time) // a bucket ends above its requests
}

// Statements returns the statements with the highest of a measure first. Equal ones are sorted by their time.
func (s *Sum) Statements(by func(*Statement) float64) []Statement {
	all := make([]Statement, 0, len(s.counts))
	for _, c := range s.counts {
		all = append(all, Statement{
			Statement: c.Statement, Keyspace: c.Keyspace, Role: c.Role, Calls: c.Calls, Errors: c.Errors, Running: c.Running,
			Seconds: c.Time.Seconds(), P99Seconds: c.p99().Seconds(), RowsRead: c.RowsRead, RowsReturned: c.RowsReturned, Scans: c.Scans,
		})
	}
	slices.SortFunc(all, func(a, b Statement) int {
		return cmp.Or(cmp.Compare(by(&b), by(&a)), cmp.Compare(b.Seconds, a.Seconds), cmp.Compare(a.Statement, b.Statement))
	})
	return all
}

// Slow returns first the statements whose slow runs took longest together, for all roles.
func (s *Sum) Slow() []SlowStatement {
	byText := map[[2]string]*Counts{}
	for _, c := range s.counts {
		if name := [2]string{c.Keyspace, c.Statement}; c.SlowRuns > 0 {
			if byText[name] == nil {
				byText[name] = &Counts{Statement: c.Statement, Keyspace: c.Keyspace, Buckets: map[int]int64{}}
			}
			byText[name].add(c)
		}
	}
	all := make([]SlowStatement, 0, len(byText))
	for _, c := range byText {
		all = append(all, SlowStatement{
			Statement: c.Statement, Keyspace: c.Keyspace, Times: int(c.SlowRuns), Seconds: c.SlowTime.Seconds(),
			MostSeconds: c.Slowest.Seconds(), Last: time.UnixMicro(c.LastSlow).UTC(),
		})
	}
	slices.SortFunc(all, func(a, b SlowStatement) int {
		return cmp.Or(cmp.Compare(b.Seconds, a.Seconds), cmp.Compare(a.Statement, b.Statement))
	})
	return all
}
