package crypt

import (
	"errors"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestADamagedStateIsRestoredAndHidesNoMissingKey(t *testing.T) {
	for _, state := range []string{"missing", "", "none\n", two.String(), one.String()[:5]} {
		fs := disk.Crashable()
		must(0, replace(must(Open(t.Context(), options(fs, "/d", one))), "/d/store/f", strings.NewReader("rows")))
		must(0, replace(fs, "/d/"+stateFile, strings.NewReader(state)))
		if state == "missing" {
			must(0, fs.Remove("/d/"+stateFile))
		}
		for _, keys := range [][]Key{nil, {two}} {
			if _, err := Open(t.Context(), options(fs, "/d", keys...)); !errors.Is(err, ErrKey) {
				t.Errorf("state %q, keys %v: got %v, want ErrKey", state, keys, err)
			}
		}
		o, restored := options(fs, "/d", one), ""
		o.Restored = func(path string) { restored = path }
		if content(must(Open(t.Context(), o)), "/d/store/f") != "rows" || content(fs, restored) != one.String()+"\n" {
			t.Errorf("state %q is not restored", state)
		}
	}
}

func TestADamagedHeaderDoesNotStopARotation(t *testing.T) {
	fs := disk.Crashable()
	must(0, replace(must(Open(t.Context(), options(fs, "/d", one))), "/d/store/f", strings.NewReader("rows")))
	must(0, replace(fs, "/d/store/damaged", strings.NewReader("x"+content(fs, "/d/store/f")[1:])))
	rotated := must(Open(t.Context(), options(fs, "/d", two, one)))
	if _, err := rotated.Open("/d/store/damaged"); !errors.Is(err, storeapi.ErrCorrupt) || content(rotated, "/d/store/f") != "rows" {
		t.Errorf("opening the damaged file: %v", err)
	}
}
