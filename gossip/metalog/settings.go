package metalog

import (
	"maps"
	"slices"
)

// Settings are the values that operators have set for the whole cluster. The log gives them no meaning: each node judges
// them by its own release and configuration (node/config).
//
//	| epoch | count | for each, by name: name, value |
type Settings struct {
	Epoch  uint64 // of the last entry that changed Values, or 0
	Values map[string]string
}

// SettingChange is what an EntrySetting does.
//
//	| name | value | reset (1: 0 or 1) |
type SettingChange struct {
	Name, Value string
	Reset       bool // the cluster no longer has a value
}

func changeSetting(s *State, c SettingChange) *State {
	next := *s
	values := maps.Collect(maps.All(s.Settings.Values))
	if c.Reset {
		delete(values, c.Name)
	} else {
		values[c.Name] = c.Value
	}
	if !maps.Equal(values, s.Settings.Values) {
		next.Settings = Settings{Epoch: s.Epoch + 1, Values: values}
	}
	return &next
}

func appendSettingChange(dst []byte, c SettingChange) []byte {
	return appendBool(appendText(appendText(dst, c.Name), c.Value), c.Reset)
}

func (r *reader) settingChange() SettingChange {
	return SettingChange{Name: r.text(), Value: r.text(), Reset: r.bool()}
}

func appendSettings(dst []byte, s Settings) []byte {
	dst = appendNumber(appendNumber(dst, s.Epoch), uint64(len(s.Values)))
	for _, name := range slices.Sorted(maps.Keys(s.Values)) {
		dst = appendText(appendText(dst, name), s.Values[name])
	}
	return dst
}

func (r *reader) settings() Settings {
	s := Settings{Epoch: r.number(1<<64 - 1), Values: map[string]string{}}
	last := ""
	for n := r.count(); n > 0 && r.Err == nil; n-- {
		name := r.text()
		if len(s.Values) > 0 && name <= last {
			r.fail("order of settings")
		}
		s.Values[name], last = r.text(), name
	}
	return s
}
