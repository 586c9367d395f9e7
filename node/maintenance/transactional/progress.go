package transactional

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// sweepProgress lets one job's sweeps skip unchanged indexes, and resume after an error or a restart. It only decides
// what is read, so losing it costs a sweep. It is stored as JSON in a system entry.
type sweepProgress struct {
	store     storeapi.System
	key       string
	saveEvery time.Duration

	indexes map[row.StorageID]sweptIndex // by the hidden table
	saved   []byte
}

// sweptIndex is the state of an index's last sweep.
type sweptIndex struct {
	// Version is Keeper.versionOf from before the sweep. It is 0 if another sweep is required even without a write.
	Version uint64 `json:"version"`
	// After is the encoded position at which the sweep goes on. It is empty once the sweep has ended.
	After []byte `json:"after,omitempty"`
}

// sweepPage sweeps one page of a range, and returns where the next begins, or nil. undecided says that it has kept
// something that may have to go without a further write.
type sweepPage func(span vnodes.Range, after *row.Position) (next *row.Position, undecided bool, err error)

func loadProgress(store storeapi.System, job string, saveEvery time.Duration) *sweepProgress {
	p := &sweepProgress{store: store, key: "sweeps/" + job, saveEvery: saveEvery}
	var err error
	if p.saved, err = store.GetSystem(p.key); err != nil || json.Unmarshal(p.saved, &p.indexes) != nil || p.indexes == nil {
		p.indexes, p.saved = map[row.StorageID]sweptIndex{}, []byte("{}")
	}
	return p
}

func (p *sweepProgress) save() error {
	value, err := json.Marshal(p.indexes)
	if err != nil || bytes.Equal(value, p.saved) {
		return err
	}
	if err = p.store.PutSystem(storeapi.Pair{Key: p.key, Value: value}); err == nil {
		p.saved = value
	}
	return err
}

// interrupted reports whether a sweep has not ended.
func (p *sweepProgress) interrupted() bool {
	for _, x := range p.indexes {
		if len(x.After) > 0 {
			return true
		}
	}
	return false
}

// endRun forgets the indexes that were dropped, and saves the others.
func (p *sweepProgress) endRun(exists func(row.StorageID) bool) error {
	maps.DeleteFunc(p.indexes, func(id row.StorageID, _ sweptIndex) bool { return !exists(id) })
	return p.save()
}

// sweep finishes an index's interrupted sweep, or runs a new one unless the last began at the same version.
func (p *sweepProgress) sweep(id row.StorageID, version uint64, spans []vnodes.Range, page sweepPage) (unsaved error) {
	x, savedAt := p.indexes[id], time.Now()
	var after *row.Position
	if at, _, err := row.DecodePosition(x.After); err == nil {
		after = &at
	} else if version != 0 && version == x.Version {
		return nil
	} else {
		x.Version = version
	}
	slices.SortFunc(spans, func(a, b vnodes.Range) int { return cmp.Compare(a.End, b.End) })
	for _, span := range spans {
		for !hasPassed(after, span.End) {
			if after != nil && !span.Contains(after.Token) {
				after = nil
			}
			next, undecided, err := page(span, after)
			if err != nil {
				return errors.Join(err, unsaved)
			}
			if undecided {
				x.Version = 0
			}
			after = cmp.Or(next, &row.Position{Token: span.End, Done: true})
			p.indexes[id] = sweptIndex{Version: x.Version, After: after.Append(nil)}
			if time.Since(savedAt) >= p.saveEvery {
				savedAt, unsaved = time.Now(), p.save()
			}
		}
	}
	p.indexes[id] = sweptIndex{Version: x.Version}
	return unsaved
}

// hasPassed reports whether a position is behind all partitions of a token.
func hasPassed(at *row.Position, token vnodes.Token) bool {
	return at != nil && (at.Token > token || at.Token == token && at.Done && len(at.Key) == 0)
}
