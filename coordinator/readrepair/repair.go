package readrepair

import (
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/row"
)

// repair collects what one replica lacks of the current partition.
type repair struct {
	header []byte // what it lacks of the merged header
	rows   []row.Entry
	bytes  int // of rows
}

// entryOverhead is more than the bytes that an entry's lengths take in a mutation.
const entryOverhead = 16

func (r *repair) reset(header []byte) { *r = repair{header: header} }

// add notes a row. What was noted before becomes a mutation of its own when one would grow too large.
func (r *repair) add(w *walk, replica int, e row.Entry) {
	size := len(e.Clustering) + len(e.Fragment) + entryOverhead
	if len(r.rows) > 0 && r.bytes+size > limits.Part {
		r.flush(w, replica)
	}
	r.rows = append(r.rows, e)
	r.bytes += size
}

// flush turns what is noted into mutations: one, but where a row or the header has outgrown that.
func (r *repair) flush(w *walk, replica int) {
	if len(r.header) == 0 && len(r.rows) == 0 {
		return
	}
	m := row.Mutation{Storage: w.storage, Token: w.token, Key: w.key, Header: r.header, Rows: r.rows}
	w.answer.Repairs[replica] = m.Split(w.answer.Repairs[replica])
	r.reset(nil)
}
