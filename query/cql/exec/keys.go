package exec

import (
	"bytes"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/base/feature"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Has reports whether all nodes have a feature.
func (x *Executor) Has(f feature.Feature) bool { return f.In(x.cluster.ProtocolVersion()) }

// finishKeys checks the clustering keys of the rows that a statement writes, and adds their spellings.
func (m *mutator) finishKeys(key []byte, rows []row.Entry) error {
	t := m.w.Table
	for i := 0; t.Compact && i < len(rows); i++ {
		if err := m.w.CheckDenseRow(rows[i].Clustering); err != nil {
			return err
		}
	}
	if err := m.checkViewKeys(key, rows); err != nil {
		return err
	}
	if !t.HasSpellings() || m.w.Remove != plan.RemoveNothing {
		return nil
	}
	written, err := m.w.Where.Written(&m.r.env)
	for i := 0; i < len(rows) && err == nil; i++ {
		var spelling []byte
		if spelling, err = written.Spelling(rows[i].Clustering); spelling != nil {
			rows[i].Fragment = m.withSpelling(rows[i].Fragment, spelling)
		}
	}
	return err
}

// withSpelling adds a spelling to a fragment, unless the fragment only deletes.
func (m *mutator) withSpelling(fragment row.View, spelling []byte) row.View {
	if !fragment.LiveAt(m.r.env.Now) {
		return fragment
	}
	m.b.Reset()
	cells := fragment.Index()
	for i := range cells.Len() {
		m.b.Add(cells.At(i))
	}
	m.b.Add(row.SpellingCell(spelling, m.stamp))
	return m.b.Append(nil)
}

// staticFragment builds the static cells. As in Cassandra, they are written once for each row that the statement names,
// which shows in counters and lists.
func (m *mutator) staticFragment() ([]byte, error) {
	if len(m.w.Where.Clustering) > 0 {
		rows, _, err := m.w.Where.Slices(&m.r.env)
		if err != nil || len(rows) == 0 {
			return nil, err
		}
		m.repeats = len(rows) - 1
		defer func() { m.repeats = 0 }()
	}
	return m.fragment(m.w.Statics, false)
}

// repeated returns a list that holds the elements of v once more for each of m.repeats.
func (m *mutator) repeated(v []byte) ([]byte, error) {
	if m.repeats == 0 || len(v) == 0 {
		return v, nil
	}
	times, head := m.repeats+1, len(types.AppendCount(nil, 0))
	if times*len(v) > MaxMutation {
		return nil, invalid("The static list would be written once for each of %d rows, "+
			"which exceeds %d bytes: write it in a separate statement", times, MaxMutation)
	}
	return slices.Concat(types.AppendCount(nil, times*types.Count(v)), bytes.Repeat(v[head:], times)), nil
}
