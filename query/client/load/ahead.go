package load

import (
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// This file converts the records of a CSV or JSON file on all cores. Finding the records is sequential, because only the text
// before a line break says whether that is inside quotes. A pipe is not read ahead, since the read might block.

// One goroutine converts a block of at most blockRecords records, and little more than blockBytes.
var (
	blockRecords = sizes.Vary("load.blockRecords", 512, 1)
	blockBytes   = sizes.Vary("load.blockBytes", 128<<10, 16)
)

// blocksPerCore are read ahead at a time, and maxBlocks at most.
const blocksPerCore, maxBlocks = 4, 32

// converted is a record, and what has become of it.
type converted struct {
	record  formats.Record
	row     *row
	bad     *Reject
	reports []func(*formats.File) // wait for the row's turn, because a File names the first of each kind
}

// convertFunc fills in what becomes of a record. It belongs to one goroutine.
type convertFunc func(c *converted)

// recordSource is a source whose records can be converted independently of each other.
type recordSource interface {
	// read returns the next record, which the one after it overwrites.
	read() (*formats.Record, error)
	newConverter() convertFunc
}

// block is consecutive records. It is used again once the loader has taken them all.
type block struct {
	convert convertFunc
	rows    []converted
	fields  []string
	quoted  []bool
}

// lookahead is the records that were read and not yet taken.
type lookahead struct {
	source recordSource

	convert convertFunc // without blocks, each record is converted when the loader asks for it
	present converted

	blocks []*block
	ready  []*block    // after the present one
	rows   []converted // the rest of the present block
	err    error       // comes after them all
}

// readAhead has the further records converted in parallel.
func (a *lookahead) readAhead() {
	if cores := runtime.GOMAXPROCS(0); cores > 1 {
		a.blocks = make([]*block, min(blocksPerCore*cores, maxBlocks))
	}
}

// take returns the next record, which is valid until the next call, and makes its reports.
func (a *lookahead) take(f *formats.File) (c *converted, err error) {
	if a.blocks == nil {
		c, err = a.convertOne()
	} else {
		c, err = a.nextOfBlocks()
	}
	for i := 0; err == nil && i < len(c.reports); i++ {
		c.reports[i](f)
	}
	return c, err
}

func (a *lookahead) convertOne() (*converted, error) {
	rec, err := a.source.read()
	if err != nil {
		return nil, err
	}
	if a.convert == nil {
		a.convert = a.source.newConverter()
	}
	a.present = converted{record: *rec}
	a.convert(&a.present)
	return &a.present, nil
}

func (a *lookahead) nextOfBlocks() (*converted, error) {
	for len(a.rows) == 0 {
		switch {
		case len(a.ready) > 0:
			a.rows, a.ready = a.ready[0].rows, a.ready[1:]
		case a.err != nil:
			return nil, a.err
		default:
			if err := a.convertBlocks(); err != nil {
				return nil, err
			}
		}
	}
	next := &a.rows[0]
	a.rows = a.rows[1:]
	return next, nil
}

// convertBlocks reads some blocks, and converts each while it reads the next. It fails only after a panic.
func (a *lookahead) convertBlocks() error {
	bytes := 0
	var group errgroup.Group
	for i := 0; i < len(a.blocks) && a.err == nil && bytes < len(a.blocks)*blockBytes; i++ {
		if a.blocks[i] == nil {
			a.blocks[i] = &block{convert: a.source.newConverter()}
		}
		b := a.blocks[i]
		bytes += a.fill(b)
		a.ready = a.blocks[:i+1]
		group.Go(func() (err error) {
			defer budget.Recover(&err, "converting rows")
			for j := range b.rows {
				b.convert(&b.rows[j])
			}
			return nil
		})
	}
	return group.Wait()
}

// fill reads a block's records, and returns the size of their text.
func (a *lookahead) fill(b *block) (bytes int) {
	clear(b.rows)
	clear(b.fields)
	b.rows, b.fields, b.quoted = b.rows[:0], b.fields[:0], b.quoted[:0]
	for len(b.rows) < blockRecords && bytes < blockBytes {
		rec, err := a.source.read()
		if a.err = err; err != nil {
			break
		}
		own, first := *rec, len(b.fields)
		b.fields, b.quoted = append(b.fields, rec.Fields...), append(b.quoted, rec.Quoted...)
		own.Fields, own.Quoted, own.Typed = b.fields[first:], b.quoted[first:], slices.Clone(rec.Typed)
		b.rows, bytes = append(b.rows, converted{record: own}), bytes+len(rec.Raw)
	}
	return bytes
}
