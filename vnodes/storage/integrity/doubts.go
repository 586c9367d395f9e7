package integrity

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A row is doubtful if a damaged block may have had an entry of it, or of its partition's header. That entry may have
// been a purge, so the row's cells below the purge horizon may be deleted ones. They may also be the last copy. Salvage
// therefore withholds such a row, as a system entry, until the other replicas have been asked:
//
//	withheld/ | the partition's prefix (keys/keys.go) | SHA-224 of the value |        | row.Mutation |
const withheldPrefix = "withheld/"

// hole describes the entries that one damaged file has lost.
type hole struct {
	Spans  []lostspan.Span
	Gaps   []direct.Gap // ascending; none: any key of Spans
	Filter []byte       // the file's Bloom filter; none: any partition
	// Entries, if set, is the part that may lack entries. The rest may lack only range deletions.
	Entries *hole
}

func (d *Damage) hole() hole {
	return hole{Spans: d.Missing, Gaps: d.gaps, Filter: d.filter, Entries: d.entries}
}

// mayHave reports whether a key of one of the hole's tokens may have lost an entry.
func (h *hole) mayHave(key []byte) bool {
	i, _ := slices.BinarySearchFunc(h.Gaps, key, func(g direct.Gap, key []byte) int { return bytes.Compare(g.Last, key) })
	if len(h.Gaps) > 0 && (i == len(h.Gaps) || bytes.Compare(key, h.Gaps[i].First) < 0) {
		return false
	}
	return len(h.Filter) == 0 || bloom.FilterPolicy(core.BloomBits).MayContain(pebble.TableFilter, h.Filter, key[:keys.Split(key)])
}

// divide separates the doubtful rows of some mutations from the others.
func (in *Integrity) divide(ms []row.Mutation, holes []hole) (sound, doubtful []row.Mutation) {
	for _, m := range ms {
		prefix := keys.AppendPrefix(nil, m.Storage, m.Token, m.Key)
		hasToken := func(s lostspan.Span) bool {
			return s.Includes(lostspan.Span{Storage: m.Storage, First: m.Token, Last: m.Token})
		}
		isDoubtful := func(marker byte, clustering []byte) bool {
			key := append(append(prefix, marker), clustering...)
			return slices.ContainsFunc(holes, func(h hole) bool { // a series table has other keys
				return slices.ContainsFunc(h.Spans, hasToken) && (in.Series.Has(m.Storage) || h.mayHave(key))
			})
		}
		if isDoubtful(keys.MarkerHeader, nil) {
			doubtful = append(doubtful, m)
			continue
		}
		rows, rest := m.Rows, row.Mutation{Storage: m.Storage, Token: m.Token, Key: m.Key}
		m.Rows = nil
		for _, r := range rows {
			if isDoubtful(keys.MarkerRow, r.Clustering) {
				rest.Rows = append(rest.Rows, r)
			} else {
				m.Rows = append(m.Rows, r)
			}
		}
		if sound = append(sound, m); len(rest.Rows) > 0 {
			doubtful = append(doubtful, rest)
		}
	}
	return sound, doubtful
}

// holes returns all that the lost spans lack. The error is ErrLost until they are salvaged.
func (in *Integrity) holes() (holes []hole, _ error) {
	loss := in.Loss()
	if len(loss.Spans) == 0 {
		return nil, nil
	}
	cuts, err := in.cuts()
	if err != nil {
		return nil, err
	}
	if !loss.Salvaged || len(loss.CutSince()) > 0 {
		return nil, storeapi.ErrLost
	}
	unknown := slices.Clone(loss.Spans)
	for _, c := range cuts {
		holes = append(holes, c.Holes...)
		unknown = slices.DeleteFunc(unknown, func(s lostspan.Span) bool { return slices.Contains(c.Lost, s) })
	}
	return append(holes, hole{Spans: unknown}), nil
}

// Missing returns the tokens that may lack writes after Salvage. All other tokens of the lost spans are whole again.
func (in *Integrity) Missing() (spans []lostspan.Span, _ error) {
	holes, err := in.holes()
	for _, h := range holes {
		spans = append(spans, h.Spans...)
	}
	return spans, err
}

// Doubtful returns those of some rows that are doubtful in this store. It serves all that is valid of the others. The loss
// of a range deletion takes no row away, so it makes only the withheld rows doubtful.
func (in *Integrity) Doubtful(ms []row.Mutation) ([]row.Mutation, error) {
	holes, err := in.holes()
	for i, h := range holes {
		if h.Entries != nil {
			holes[i] = *h.Entries
		}
	}
	others, doubtful := in.divide(ms, holes)
	for i := 0; err == nil && i < len(others); i++ {
		var m row.Mutation
		if m, err = in.alsoWithheld(others[i]); len(m.Header)+len(m.Rows) > 0 {
			doubtful = append(doubtful, m)
		}
	}
	return doubtful, err
}

// alsoWithheld returns the part of a mutation whose keys this store withholds.
func (in *Integrity) alsoWithheld(m row.Mutation) (_ row.Mutation, err error) {
	header, withheld := false, map[string]bool{}
	for _, r := range m.Rows {
		withheld[string(r.Clustering)] = false
	}
	prefix := keys.AppendPrefix([]byte(withheldPrefix), m.Storage, m.Token, m.Key)
	scan := in.ScanSystemRange(string(prefix), string(keys.AppendPrefixEnd(nil, prefix)), func(_ string, value []byte) bool {
		var own row.Mutation
		own, _, err = row.DecodeMutation(value)
		header = header || len(own.Header) > 0
		for _, r := range own.Rows {
			if _, asked := withheld[string(r.Clustering)]; asked {
				withheld[string(r.Clustering)] = true
			}
		}
		return err == nil
	})
	if !header {
		m.Header = nil
	}
	m.Rows = slices.DeleteFunc(m.Rows, func(r row.Entry) bool { return !withheld[string(r.Clustering)] })
	return m, errors.Join(scan, err)
}

// withhold stores doubtful rows where no read finds them.
func (in *Integrity) withhold(ms []row.Mutation) error {
	var parts []row.Mutation
	for i := range ms {
		parts = ms[i].Split(parts)
	}
	for done := make(chan error, 1); len(parts) > 0; {
		pairs := make([]storeapi.Pair, row.Together(parts))
		for i := range pairs {
			m := &parts[i]
			value := m.Append(nil)
			hash := sha256.Sum224(value)
			name := append(keys.AppendPrefix(nil, m.Storage, m.Token, m.Key), hash[:]...)
			pairs[i] = storeapi.Pair{Key: withheldPrefix + string(name), Value: value}
		}
		in.ApplySystem(pairs, func(err error) { done <- err })
		if err := <-done; err != nil {
			return err
		}
		parts = parts[len(pairs):]
	}
	return nil
}

// withheldBounds returns the bounds of the entries of a range that does not wrap.
func withheldBounds(id row.StorageID, r vnodes.Range) (start, end string) {
	lower, upper := keys.AppendRangeBounds(nil, nil, id, r)
	return withheldPrefix + string(lower), withheldPrefix + string(upper)
}

// Withheld returns a page of the withheld rows of a range that does not wrap. from is "" or the next of the page before.
// next is "" after the last page.
func (in *Integrity) Withheld(id row.StorageID, r vnodes.Range, from string) (ms []row.Mutation, next string, err error) {
	start, end := withheldBounds(id, r)
	size := 0
	scan := in.ScanSystemRange(min(max(start, from), end), end, func(name string, value []byte) bool {
		if size += len(value); size > storeapi.DefaultByteLimit && len(ms) > 0 {
			next = name
			return false
		}
		var m row.Mutation
		m, _, err = row.DecodeMutation(bytes.Clone(value))
		ms = append(ms, m)
		return err == nil
	})
	return ms, next, errors.Join(scan, err)
}

// DropWithheld deletes the withheld rows of a range that does not wrap. No crash undoes earlier writes and keeps this.
func (in *Integrity) DropWithheld(id row.StorageID, r vnodes.Range) error {
	if err := in.Enter(); err != nil {
		return err
	}
	defer in.Leave()
	start, end := withheldBounds(id, r)
	found := false
	err := in.ScanSystemRange(start, end, func(string, []byte) bool {
		found = true
		return false
	})
	if err != nil || !found {
		return err
	}
	b := in.DB.NewBatch()
	_ = b.DeleteRange(keys.AppendSystem(nil, keys.SpaceSystem, start), keys.AppendSystem(nil, keys.SpaceSystem, end), nil) // not indexed
	return in.Rewrite(b)
}
