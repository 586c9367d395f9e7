package row

import (
	"maps"

	"github.com/nodedb/nodedb/vnodes"
)

// Horizons are those of all tables. They are immutable once published, and the zero value has none.
type Horizons struct {
	Epoch uint64 // of the metadata entry that changed any last
	// Tables has each table's horizon. For a table in Split, each field is the highest among its spans.
	Tables map[StorageID]Horizon
	// Split has the tables whose horizon differs between tokens.
	Split map[StorageID]Spans[Horizon]
}

// Of returns an upper bound of a table's horizon at all tokens. Only At says what may be ignored or purged.
func (h *Horizons) Of(id StorageID) Horizon {
	if found, ok := h.Tables[id]; ok {
		return found
	}
	return NoHorizon
}

// At returns a table's horizon at a token.
func (h *Horizons) At(id StorageID, t vnodes.Token) Horizon {
	if spans, ok := h.Split[id]; ok {
		return ValueAt(spans, t)
	}
	return h.Of(id)
}

// Spans returns a table's horizons at all tokens.
func (h *Horizons) Spans(id StorageID) Spans[Horizon] {
	if spans, ok := h.Split[id]; ok {
		return spans
	}
	return OneSpan(h.Of(id))
}

// Next returns a copy for the metadata entry of an epoch to change.
func (h *Horizons) Next(epoch uint64) Horizons {
	next := Horizons{Epoch: epoch, Tables: map[StorageID]Horizon{}, Split: maps.Clone(h.Split)}
	maps.Copy(next.Tables, h.Tables)
	return next
}

// Set replaces a table's horizons in the result of Next. Empty spans remove the table.
func (h *Horizons) Set(id StorageID, spans Spans[Horizon]) {
	delete(h.Split, id)
	switch len(spans) {
	case 0:
		delete(h.Tables, id)
	case 1:
		h.Tables[id] = spans[0].Value
	default:
		if h.Split == nil {
			h.Split = map[StorageID]Spans[Horizon]{}
		}
		h.Tables[id], h.Split[id] = highest(spans), spans
	}
}

func highest(spans Spans[Horizon]) Horizon {
	top := NoHorizon
	top.Fence, top.Purged = NoDeletion, NoDeletion
	for _, h := range EachSpan(spans) {
		top = Horizon{
			Closed: max(top.Closed, h.Closed), Sealed: max(top.Sealed, h.Sealed), Agreed: max(top.Agreed, h.Agreed),
			Epoch: max(top.Epoch, h.Epoch), Changed: max(top.Changed, h.Changed), Settled: max(top.Settled, h.Settled),
			Fence: max(top.Fence, h.fence()), Purged: max(top.Purged, h.LastPurged()),
		}
	}
	return top
}
