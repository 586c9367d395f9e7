package row

// Clustering values that compare as equal have one key, so the key can't say whether 1.5 or 1.50 was written. A write
// whose values are not those that its key decodes to adds a spelling: a Tombstone of the Marker column, whose path holds
// the values as they were written (vnodes/schema has its bytes).
//
//  1. A spelling never makes a row live, and deleting the row deletes it: it is a tombstone.
//  2. Replicas converge: spellings merge like any other cells, and Spelling chooses by content alone.
//  3. A spelling is purged with the last value that was written with it or before it, and no earlier.

// SpellingCell returns the cell that records a spelling.
func SpellingCell(spelling []byte, timestamp int64) Cell {
	return Cell{Column: Marker, Kind: Tombstone, Timestamp: timestamp, Path: spelling}
}

func (c *Cell) isSpelling() bool { return c.Column == Marker && c.Kind == Tombstone && len(c.Path) > 0 }

// Spelling returns the row's spelling with the lowest timestamp, or nil if it has none.
func (v View) Spelling() (spelling []byte) {
	if len(v) < 2 || v[1]&flagAttributes == 0 {
		return nil
	}
	x := v.Index()
	oldest := Never
	for i := 0; i < x.n && x.Column(i) == Marker; i++ {
		if c := x.At(i); c.isSpelling() && c.Timestamp < oldest {
			spelling, oldest = c.Path, c.Timestamp
		}
	}
	return spelling
}

// dueIn is due for a cell of the row x, which may be a spelling or a NULL that has to stay.
func (p *Purge) dueIn(x *Index, c *Cell) int64 {
	due := p.due(c)
	if due != Never && p.saysNull(x, c) {
		return p.lastDue(x)
	}
	if !c.isSpelling() {
		return due
	}
	for i := 0; i < x.n && due != Never; i++ {
		// A counter's timestamp is that of its latest increment.
		if other := x.At(i); other.Kind == Counter || other.WrittenKind() == Live && other.Timestamp <= c.Timestamp {
			due = max(due, p.due(&other))
		}
	}
	return due
}
