package message

import (
	"github.com/vmihailenco/msgpack/v5/msgpcode"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// tokenRange writes a range. Only that of an ordered table has keys, which then come first.
func (e *encoder) tokenRange(r vnodes.Range) {
	if r.HasKeys() {
		e.array(2)
		e.bytes([]byte(r.After))
		e.bytes([]byte(r.Through))
	}
	e.int(int64(r.Start))
	e.int(int64(r.End))
}

func (d *decoder) tokenRange() (r vnodes.Range) {
	if code, err := d.dec.PeekCode(); d.err == nil && err == nil && msgpcode.IsFixedArray(code) {
		d.array()
		r.After, r.Through = string(d.bytes()), string(d.bytes())
	}
	r.Start, r.End = vnodes.Token(d.int()), vnodes.Token(d.int())
	return r
}

// within ends a read of an ordered table, behind empty fields of the other searches.
func (e *encoder) within(w *storeapi.Within) {
	e.keys(nil)
	e.bool(w.Descending)
	for _, b := range []*storeapi.Bound{w.Low, w.High} {
		if e.bool(b != nil); b != nil {
			e.int(int64(b.Token))
			e.bytes(b.Key)
		}
	}
}

// afterKeys reads what may follow a read's keys: bounds, which begin with a boolean, or the column of samples.
func (d *decoder) afterKeys(s *storeapi.ReadSpec) {
	if code, _ := d.dec.PeekCode(); code == msgpcode.True || code == msgpcode.False {
		s.Keys, s.Within = nil, d.within()
	} else {
		s.Samples = row.ColumnID(d.uint())
	}
}

func (d *decoder) within() *storeapi.Within {
	bound := func() *storeapi.Bound {
		if !d.bool() {
			return nil
		}
		return &storeapi.Bound{Token: vnodes.Token(d.int()), Key: d.bytes()}
	}
	return &storeapi.Within{Descending: d.bool(), Low: bound(), High: bound()}
}
