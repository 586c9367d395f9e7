package row

// OnlyIncrements reports whether a mutation adds to counters, and deletes nothing.
func (m *Mutation) OnlyIncrements() bool {
	h, err := DecodeHeader(m.Header)
	if err != nil || h.Deletion != NoDeletion || len(h.Ranges) > 0 || !h.Static.onlyCounters() {
		return false
	}
	for _, e := range m.Rows {
		if !View(e.Fragment).onlyCounters() {
			return false
		}
	}
	return true
}

func (v View) onlyCounters() bool {
	x := v.Index()
	for i := range x.Len() {
		if x.At(i).Kind != Counter {
			return false
		}
	}
	return x.Deletion() == NoDeletion
}

// SumIncrements returns one mutation that adds what several for one partition add. MergeMutations would lose
// increments, because each request numbers its own from 1. REQUIRES: OnlyIncrements holds for each.
func SumIncrements(list []*Mutation) (*Mutation, error) {
	renumbered := make([]*Mutation, len(list))
	for i, m := range list {
		h, err := DecodeHeader(m.Header)
		if err != nil {
			return nil, err
		}
		own := &Mutation{Storage: m.Storage, Token: m.Token, Key: m.Key}
		if len(h.Static) > 0 {
			h.Static = h.Static.asIncrement(i)
			own.Header = h.Append(nil)
		}
		for _, e := range m.Rows {
			own.Rows = append(own.Rows, Entry{Clustering: e.Clustering, Fragment: View(e.Fragment).asIncrement(i)})
		}
		renumbered[i] = own
	}
	return MergeMutations(renumbered)
}

// asIncrement returns a fragment of increments in which each counter has one shard, with the given number.
func (v View) asIncrement(number int) []byte {
	var b Builder
	x := v.Index()
	for i := range x.Len() {
		cell := x.At(i)
		cell.Value = AppendShard(nil, Increment(uint64(number), cell.Timestamp, CounterSum(cell.Value)))
		b.Add(cell)
	}
	return b.Append(nil)
}
