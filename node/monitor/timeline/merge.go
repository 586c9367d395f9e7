package timeline

import (
	"cmp"
	"math"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// MaxNodeSeries is the size of the largest cluster for which a History also has each node's own series.
const MaxNodeSeries = 8

// The states of a HistoryNode.
const (
	Answered = "ok"
	NoAnswer = "no_answer"
)

// Series maps names to one value for each step. A value is nil where nothing is known.
type Series map[string][]*float64

// History is the merged history of some nodes.
type History struct {
	From    int64         `json:"from" doc:"Unix seconds at which the first step starts"`
	To      int64         `json:"to" doc:"Unix seconds at which the last step ends"`
	Step    int64         `json:"step_seconds"`
	Times   []int64       `json:"times" doc:"Unix seconds at which each step ends"`
	Partial []bool        `json:"partial" doc:"for each step: the values lack a part, such as that of a node"`
	Series  Series        `json:"series" doc:"one value for each step; null where nothing is known"`
	Nodes   []HistoryNode `json:"nodes" doc:"the nodes that the series cover"`
	Events  []Event       `json:"events" doc:"the oldest first"`
}

// HistoryNode says whether a node's part is in a History.
type HistoryNode struct {
	HostID  string `json:"host_id"`
	Address string `json:"address"`
	Status  string `json:"status" enum:"ok,no_answer"`
	Error   string `json:"error,omitempty"`
	Series  Series `json:"series,omitempty" doc:"the node's own series, in clusters of up to 8 nodes"`
}

// Merger adds up the excerpts of nodes as they arrive, so its memory does not grow with their points.
type Merger struct {
	query   Query
	byNode  bool
	sums    []*Point // for each step; nil until a node has a point there
	partial []bool
	nodes   []HistoryNode
	events  []Event
}

// NewMerger prepares for the answers of a number of nodes to a query that Plan has made.
func NewMerger(q Query, nodes int) *Merger {
	steps := max(0, q.To-q.From+q.Step-1) / q.Step
	return &Merger{
		query: q, byNode: nodes > 1 && nodes <= MaxNodeSeries,
		sums: make([]*Point, steps), partial: make([]bool, steps),
	}
}

// end is when a step ends.
func (m *Merger) end(step int) int64 { return min(m.query.To, m.query.From+int64(step+1)*m.query.Step) }

// Add takes a node's answer. The excerpt is nil if the node gave none.
func (m *Merger) Add(node HistoryNode, x *Excerpt) {
	own := make([]*Point, len(m.sums))
	if x != nil {
		for i, p := range x.Points {
			if p.Start >= m.query.From && p.Start < m.query.To {
				own[(p.Start-m.query.From)/m.query.Step] = &x.Points[i]
			}
		}
		m.AddEvents(x.Events)
		if m.byNode {
			node.Series = m.series(own)
		}
	}
	for i, p := range own {
		if p == nil { // nothing is missing from the time before the node existed
			m.partial[i] = m.partial[i] || x == nil || x.Since != 0 && x.Since < m.end(i)
			continue
		}
		if m.sums[i] == nil {
			m.sums[i] = &Point{}
		}
		m.sums[i].add(*p, func(a, b int64) int64 { return a + b })
		m.partial[i] = m.partial[i] || p.Truncated
	}
	m.nodes = append(m.nodes, node)
}

// AddEvents takes the events of a node whose points are not wanted.
func (m *Merger) AddEvents(events []Event) { m.events = append(m.events, events...) }

// History returns the result. If node is set, the history is of that address alone.
func (m *Merger) History(node string) History {
	q := m.query
	h := History{
		From: q.From, To: q.To, Step: q.Step, Times: make([]int64, len(m.sums)), Partial: m.partial,
		Series: m.series(m.sums), Nodes: m.nodes, Events: []Event{},
	}
	var lastLeft int64 // a node takes its history with it when it leaves
	for _, e := range distinct(m.events) {
		if e.Kind == NodeLeft && node == "" {
			lastLeft = e.Time.Unix()
		}
		if e.Kind == SchemaChange && q.Table != "" && e.Subject != q.Table && !strings.HasPrefix(q.Table, e.Subject+".") {
			continue
		}
		// The newest events are listed before the sample of their time is due.
		if (node == "" || e.Subject == node) && e.Time.Unix() < q.To+2*SampleSeconds {
			h.Events = append(h.Events, e)
		}
	}
	for i := range h.Times {
		h.Times[i] = m.end(i)
		h.Partial[i] = h.Partial[i] || q.From+int64(i)*q.Step < lastLeft
	}
	slices.SortFunc(h.Nodes, func(a, b HistoryNode) int { return cmp.Compare(a.Address, b.Address) })
	return h
}

// series turns counts into rates and histograms into percentiles.
func (m *Merger) series(points []*Point) Series {
	s := Series{}
	for i, p := range points {
		if p == nil {
			continue
		}
		seconds := float64(m.end(i) - m.query.From - int64(i)*m.query.Step)
		for name, value := range p.values(m.query.Table, seconds) {
			if s[name] == nil {
				s[name] = make([]*float64, len(points))
			}
			s[name][i] = new(math.Round(value*1e6) / 1e6)
		}
	}
	for name, values := range s { // an operation or an error that did not occur in a step has the rate 0 there
		for i := range values {
			if values[i] == nil && points[i] != nil && strings.Contains(name, ".") {
				values[i] = new(0.0)
			}
		}
	}
	return s
}

// values names what a point shows. docs/operating/console.md lists the names.
func (p *Point) values(table string, seconds float64) map[string]float64 {
	if table != "" {
		return map[string]float64{
			"reads": float64(p.Reads.get(table)) / seconds, "writes": float64(p.Writes.get(table)) / seconds,
		}
	}
	v := map[string]float64{
		"requests": 0, "errors": 0, "cpu_cores": float64(p.CPUMicros) / 1e6 / seconds, "memory_bytes": float64(p.Memory),
		"data_bytes": float64(p.dataWithMemtables()), "commit_log_bytes": float64(p.CommitLog), "compaction_debt_bytes": float64(p.Debt),
	}
	for name, counts := range map[string]Counts[string]{"requests": p.Requests, "errors": p.Errors} {
		for _, c := range counts {
			v[name+"."+c.Key] = float64(c.N) / seconds
			v[name] += float64(c.N) / seconds
		}
	}
	if len(p.Latency) > 0 {
		var d metrics.Distribution
		for _, c := range p.Latency {
			bucket := sort.Search(metrics.NumBuckets-1, func(i int) bool { return metrics.UpperBound(i) >= time.Duration(c.Key) })
			d.Counts[bucket] += c.N
		}
		v["p50_seconds"], v["p99_seconds"] = d.Quantile(0.5).Seconds(), d.Quantile(0.99).Seconds()
	}
	return v
}

// LatencyOf converts a histogram. Its buckets are named by their bounds, so that a release may change them.
func LatencyOf(d *metrics.Distribution) (c Counts[int64]) {
	for i, n := range d.Counts {
		if n > 0 {
			c = append(c, Count[int64]{Key: int64(metrics.UpperBound(i)), N: n})
		}
	}
	return c
}
