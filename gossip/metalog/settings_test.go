package metalog

import (
	"maps"
	"testing"
)

func addSettingSamples(all map[string][]byte, st *State) {
	e := &Entry{Kind: EntrySetting, ID: [16]byte{95}, Setting: SettingChange{Name: "log_level", Value: "warn"}}
	st, _, err := Apply(st, e)
	if err != nil {
		panic(err)
	}
	all["entry-setting"], all["snapshot-settings"] = e.Append(nil), st.Append(nil)
}

func TestSettingsAreSetAndReset(t *testing.T) {
	st, err := DecodeState(samples()["snapshot-secret"])
	if err != nil {
		t.Fatal(err)
	}
	for i, step := range []struct {
		change  SettingChange
		changes bool
		want    map[string]string
	}{
		{SettingChange{Name: "b", Value: "1"}, true, map[string]string{"b": "1"}},
		{SettingChange{Name: "b", Value: "1"}, false, map[string]string{"b": "1"}},
		{SettingChange{Name: "a"}, true, map[string]string{"a": "", "b": "1"}},
		{SettingChange{Name: "b", Reset: true}, true, map[string]string{"a": ""}},
		{SettingChange{Name: "b", Reset: true}, false, map[string]string{"a": ""}},
	} {
		next, _, err := Apply(st, &Entry{Kind: EntrySetting, ID: [16]byte{94, byte(i)}, Setting: step.change})
		if err != nil || effect(st, next) != step.changes || next.Version != 20 {
			t.Fatalf("step %d: %v, and the state is %+v", i, err, next)
		}
		if st, err = DecodeState(next.Append(nil)); err != nil || !maps.Equal(st.Settings.Values, step.want) {
			t.Fatalf("step %d: %v, and the state is %+v", i, err, st)
		}
	}
}
