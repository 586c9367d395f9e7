package metalog

import "fmt"

// skippedColumns is more than the columns that the lost end of a log has plausibly added to one table.
const skippedColumns = 64

// SkipColumnIDs returns a system entry for the only member of a cluster, whose log may have lost its last entries. Rows
// may have cells of columns that those had added, and a later column would show them as its own. With this entry, their
// ids count as dropped.
func SkipColumnIDs(st *State) (key string, value []byte, err error) {
	own, err := DecodeState(st.Append(nil))
	if err != nil {
		return "", nil, err
	}
	for _, t := range own.Catalog.Stored() {
		if own.Catalog.Lists(t) && !t.Options.IsSequence() {
			t.NextColumn = max(t.NextColumn, t.NextColumn+skippedColumns) // unless it overflows
		}
	}
	value = own.Append(nil)
	if _, err := DecodeState(value); err != nil {
		return "", nil, fmt.Errorf("metadata log: skip the ids of lost columns: %w", err)
	}
	return keySnapshot, value, nil
}
