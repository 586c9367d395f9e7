package direct

import (
	"os"
	"runtime/debug"
	"strings"
	"testing"
)

func TestOnlyTheCheckedPebbleIsRead(t *testing.T) {
	mod, err := os.ReadFile("../../../go.mod")
	check(t, err)
	if !strings.Contains(string(mod), pebbleModule+" "+checkedPebble+"\n") {
		t.Error("go.mod has another Pebble: check it as the comment of checkedPebble says")
	}
	for m, want := range map[*debug.Module]bool{
		{Path: pebbleModule, Version: checkedPebble}:                           true,
		{Path: pebbleModule, Version: "v2.99.0"}:                               false,
		{Path: pebbleModule, Version: checkedPebble, Replace: &debug.Module{}}: false,
	} {
		if got := hasCheckedPebble(&debug.BuildInfo{Deps: []*debug.Module{m}}, true); got != want {
			t.Errorf("%+v: got %v", m, got)
		}
	}
	if hasCheckedPebble(nil, false) {
		t.Error("an unknown build is trusted")
	}
}
