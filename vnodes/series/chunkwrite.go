package series

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/nodedb/nodedb/vnodes/colcodec"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Encoder writes chunks. Its zero value is ready, and it keeps its memory for the next chunk. It is not safe for
// concurrent use.
type Encoder struct {
	bounds
	words, ticks, written []int64
	suffixes              []string // one, if all are the same
	numbers               []int64  // of the irregular rows
	fragments             []string
	columns               []*gathered // ascending
	spare                 []*gathered

	sequencer      colcodec.Sequencer
	steps          Steps
	rollups        Rollups
	section, inner []byte
}

type bounds struct {
	minTime, maxTime, minWrite, maxWrite int64
	rowBytes                             int
}

// gathered is a column's values, without an item for the rows that have none.
type gathered struct {
	id    row.ColumnID
	form  Form
	rows  []int32
	words []int64
	texts []string
}

func (g *gathered) add(number int, value []byte) {
	if g.form != Bytes && len(value) != formWidths[g.form] {
		for i := range g.rows {
			var earlier []byte
			if g.form != Empty {
				earlier = g.form.AppendValue(nil, g.words[i])
			}
			g.texts = append(g.texts, string(earlier))
		}
		g.form = Bytes
	}
	if g.rows = append(g.rows, int32(number)); g.form == Bytes {
		g.texts = append(g.texts, string(value))
	} else if g.form != Empty {
		g.words = append(g.words, g.form.word(value))
	}
}

// Append writes a chunk of 1 to MaxRows rows, which are merged and ascend by their clustering keys' bytes. A full chunk
// is meant to stay: it is compressed harder, and has sums and rollups.
func (e *Encoder) Append(dst []byte, l *Layout, rows []row.Entry, full bool) ([]byte, error) {
	if err := e.gather(l, l.order(), rows); err != nil {
		return dst, err
	}
	e.sequencer.Dense, e.sequencer.Extended = full, full && l.Extended
	version := byte(firstVersion)
	if e.sequencer.Extended {
		version = chunkVersion
	}
	summarised := full && len(e.numbers) == 0
	flags := flagIf(full, flagFull) | flagIf(l.Desc, flagDesc) | flagIf(l.order().timeuuid, flagTimeuuid)
	dst = append(dst, version, flags|flagIf(summarised, flagSummarised)|flagIf(len(e.suffixes) > 1, flagSuffixes))
	for _, n := range []int{len(rows), e.rowBytes, len(e.numbers)} {
		dst = binary.AppendUvarint(dst, uint64(n))
	}
	dst = binary.AppendUvarint(binary.AppendVarint(dst, e.minTime), uint64(e.maxTime-e.minTime))
	dst = binary.AppendUvarint(binary.AppendVarint(dst, e.minWrite), uint64(e.maxWrite-e.minWrite))
	if summarised {
		bare, timed := sumsOf(rows)
		if dst = le.AppendUint64(dst, bare); e.minWrite != e.maxWrite {
			dst = le.AppendUint64(dst, timed)
		}
	}
	dst = e.appendRowParts(dst, full)
	e.steps.Ends = e.steps.Ends[:0]
	if summarised {
		e.steps.divide(e.ticks, l.Step)
	}
	dst = e.sized(dst, e.steps.append(&e.sequencer, e.section[:0], e.minTime))
	for _, g := range e.columns {
		dst = append(binary.AppendUvarint(dst, uint64(g.id)), byte(g.form))
		dst = e.sized(dst, e.appendColumn(e.section[:0], g, len(rows), full))
	}
	return dst, nil
}

func flagIf(set bool, flag byte) byte {
	if set {
		return flag
	}
	return 0
}

// sized appends a section that was written in e.section behind its length.
func (e *Encoder) sized(dst, section []byte) []byte {
	e.section = section[:0]
	return append(binary.AppendUvarint(dst, uint64(len(section))), section...)
}

// appendRowParts writes the times, suffixes, write times and irregular rows.
func (e *Encoder) appendRowParts(dst []byte, full bool) []byte {
	for i := range e.words {
		e.words[i] -= e.minTime
		e.written[i] -= e.minWrite
	}
	dst = e.sized(dst, e.sequencer.AppendInts(e.section[:0], e.words))
	if len(e.suffixes) > 1 {
		e.section = appendTexts(e.section, e.suffixes, full)
	} else {
		e.section = append(e.section, e.suffixes[0]...)
	}
	dst = e.sized(dst, e.section)
	if e.minWrite != e.maxWrite {
		e.section = e.sequencer.AppendInts(e.section, e.written)
	}
	dst = e.sized(dst, e.section)
	if len(e.numbers) > 0 {
		e.section = appendTexts(e.sequencer.AppendInts(e.section, e.numbers), e.fragments, full)
	}
	return e.sized(dst, e.section)
}

func (e *Encoder) appendColumn(dst []byte, g *gathered, rows int, full bool) []byte {
	dst = binary.AppendUvarint(dst, uint64(rows-len(g.rows)))
	if len(g.rows) < rows {
		at := len(dst)
		dst = append(dst, slices.Repeat([]byte{0xFF}, (rows+7)/8)...)
		for _, r := range g.rows {
			dst[at+int(r)/8] &^= 1 << (r % 8)
		}
	}
	if e.inner = e.inner[:0]; e.rollups.compute(g, e.steps.Ends) {
		e.inner = e.rollups.append(&e.sequencer, e.inner, len(g.rows) < rows)
	}
	dst = append(binary.AppendUvarint(dst, uint64(len(e.inner))), e.inner...)
	switch g.form {
	case Empty:
		return dst
	case Bytes:
		return appendTexts(dst, g.texts, full)
	}
	return g.form.appendWords(&e.sequencer, dst, g.words)
}

var errNoTime = errors.New("series: a row's clustering key does not begin with a time")

// gather takes rows apart.
func (e *Encoder) gather(l *Layout, o order, rows []row.Entry) error {
	e.bounds = bounds{math.MaxInt64, math.MinInt64, math.MaxInt64, math.MinInt64, 0}
	e.words, e.ticks, e.written = resized(e.words, len(rows)), resized(e.ticks, len(rows)), resized(e.written, len(rows))
	e.suffixes, e.numbers, e.fragments = e.suffixes[:0], e.numbers[:0], e.fragments[:0]
	e.spare, e.columns = append(e.spare, e.columns...), e.columns[:0]
	for i := range rows {
		clustering, fragment := rows[i].Clustering, row.View(rows[i].Fragment)
		word, ok := o.word(clustering)
		if !ok {
			return errNoTime
		}
		if err := fragment.Check(); err != nil {
			return err
		}
		e.words[i], e.ticks[i] = word, o.tick(word)
		if suffix := clustering[timeBytes:]; len(e.suffixes) != 1 || e.suffixes[0] != string(suffix) {
			for len(e.suffixes) < i {
				e.suffixes = append(e.suffixes, e.suffixes[0])
			}
			e.suffixes = append(e.suffixes, string(suffix))
		}
		e.minTime, e.maxTime = min(e.minTime, e.ticks[i]), max(e.maxTime, e.ticks[i])
		e.rowBytes += len(clustering) + len(fragment)
		_, oldest, _, plain := fragment.CutPlain()
		newest := oldest
		if plain {
			e.gatherCells(l, i, fragment)
		} else {
			oldest, newest = writeTimes(fragment)
			e.numbers, e.fragments = append(e.numbers, int64(i)), append(e.fragments, string(fragment))
		}
		e.written[i], e.minWrite, e.maxWrite = newest, min(e.minWrite, oldest), max(e.maxWrite, newest)
	}
	if e.minWrite > e.maxWrite { // all rows are empty
		e.minWrite = e.maxWrite
	}
	if len(rows) == 0 || len(rows) > MaxRows || e.rowBytes > MaxRowBytes || len(rows)*len(e.columns) > maxCells {
		return fmt.Errorf("series: %d rows of %d columns and %d bytes can't be one chunk",
			len(rows), len(e.columns), e.rowBytes)
	}
	return nil
}

func (e *Encoder) gatherCells(l *Layout, number int, fragment row.View) {
	var x row.Index
	x.Reset(fragment)
	at := 0
	for i := range x.Len() {
		id := x.Column(i)
		for at < len(e.columns) && e.columns[at].id < id {
			at++
		}
		if at == len(e.columns) || e.columns[at].id != id {
			e.columns = slices.Insert(e.columns, at, e.newColumn(l, id))
		}
		e.columns[at].add(number, x.PlainValue(i))
		at++
	}
}

func (e *Encoder) newColumn(l *Layout, id row.ColumnID) *gathered {
	var g *gathered
	if n := len(e.spare); n > 0 {
		g, e.spare = e.spare[n-1], e.spare[:n-1]
	} else {
		g = new(gathered)
	}
	clear(g.texts)
	*g = gathered{id: id, form: FormOf(l.Columns[id]), rows: g.rows[:0], words: g.words[:0], texts: g.texts[:0]}
	if id == row.Marker {
		g.form = Empty
	}
	return g
}
