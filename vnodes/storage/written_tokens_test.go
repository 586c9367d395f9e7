package storage

import (
	"errors"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

func TestChangesAreToldOrCalledUnknown(t *testing.T) {
	file, e := oneFile(t)
	m := insert(testTable, "z", "c", 1, "v")
	for name, change := range map[string]func(){
		"ingest":      func() { in := e.NewIngest(testTable, everything, 0); check(t, errors.Join(in.Add(file), in.Commit())) },
		"range":       func() { check(t, e.DeleteRange(testTable, everything)) },
		"many writes": func() { e.tables.Load().noteChanges(slices.Repeat([]row.Mutation{m}, 2*maxChanges+1)) },
	} {
		_, before, _ := e.Changed(testTable, 0, everything)
		change()
		_, after, known := e.Changed(testTable, before, everything)
		if known {
			t.Errorf("%s: old copies hold", name)
		}
		apply(t, e, m)
		if tokens, _, known := e.Changed(testTable, after, everything); !known || !slices.Equal(tokens, []vnodes.Token{m.Token}) {
			t.Errorf("%s: then %v, %v", name, tokens, known)
		}
	}
}
