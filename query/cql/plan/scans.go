package plan

import "slices"

// Scans reports whether the statement reads a whole table, or a range of its tokens, because no key, index or tag finds
// its rows. A system table is never scanned.
func (s *Select) Scans() bool {
	w := s.Where
	if s.Table.Virtual || w.Keys != nil || w.KeyRange != nil || s.Near != nil || slices.ContainsFunc(w.Filters, w.onTag) {
		return false
	}
	if s.Distinct || s.InKeyOrder() || w.ComparesKeys() { // these use no index
		return true
	}
	return !slices.ContainsFunc(w.unkeyed(), func(r *Relation) bool { return served(s.Table, r) })
}
