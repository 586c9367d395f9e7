package schema

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A spelling (row.SpellingCell) holds the clustering values that the key doesn't give back as they were written:
//
//	for each such column:  | position, uvarint | length, uvarint | value |

// hasSpellings reports whether a type has equal values with different bytes.
func hasSpellings(t *types.Type) bool {
	switch t.Kind {
	case types.Decimal, types.Varint, types.Float, types.Double, types.Boolean, types.Tuple, types.UDT:
		return true
	}
	return slices.ContainsFunc(t.Elems, hasSpellings)
}

// HasSpellings reports whether the table's clustering key can lose bytes of a value.
func (t *Table) HasSpellings() bool { return t.spellings }

// Spelling returns the spelling of a clustering key, or nil if it needs none. written holds the values that the key was
// made of, and may be shorter than the key.
func (t *Table) Spelling(key []byte, written [][]byte) (spelling []byte, err error) {
	decoded, err := t.SplitClustering(nil, key)
	if err != nil {
		return nil, err
	}
	for i, v := range written {
		if !bytes.Equal(v, decoded[i]) {
			spelling = binary.AppendUvarint(spelling, uint64(i))
			spelling = append(binary.AppendUvarint(spelling, uint64(len(v))), v...)
		}
	}
	return spelling, nil
}

// Respell replaces the decoded clustering values of a row by those that were written. They then alias the row.
func (t *Table) Respell(values [][]byte, v row.View) {
	if !t.spellings {
		return
	}
	base := t
	if t.Base != nil {
		base = t.Base
		t.respellFromCells(values, v)
	}
	for rest := v.Spelling(); len(rest) > 0; {
		r := newReader(rest)
		position, size := r.number("position", uint64(len(base.Clustering))), r.count("length")
		if r.Err != nil || int(position) == len(base.Clustering) || size > len(r.Rest) {
			return // the key alone is still right
		}
		if c := t.byName[base.Clustering[position].Name]; c.Kind == Clustering {
			values[c.Position] = r.Rest[:size:size]
		}
		rest = r.Rest[size:]
	}
}

// respellFromCells takes the clustering column of a view that is a regular column of its table from its cell.
func (t *Table) respellFromCells(values [][]byte, v row.View) {
	for i, c := range t.Clustering {
		if own := t.Base.byName[c.Name]; own.Kind == Regular {
			if cell, ok := v.Find(own.ID); ok && len(cell.Value) > 0 {
				values[i] = cell.Value
			}
		}
	}
}
