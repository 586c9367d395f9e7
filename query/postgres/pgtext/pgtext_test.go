package pgtext

import "testing"

func TestJSON(t *testing.T) {
	for _, c := range []struct{ name, text, json, back string }{
		{"bool", "f", `false`, "false"},
		{"int8", "9223372036854775807", `9223372036854775807`, "9223372036854775807"},
		{"float8", "-Infinity", `"-Infinity"`, "-Infinity"},
		{"numeric", "1.50", `"1.50"`, "1.50"},
		{"text", "", `""`, ""},
		{"json", "{\n\"a\": 1}", `{"a":1}`, `{"a":1}`},
		{"jsonb", `"a"`, `"a"`, `"a"`},
		{"timestamptz", "2024-01-02 03:04:05.000006+00", `"2024-01-02T03:04:05.000006+00:00"`, "2024-01-02T03:04:05.000006+00:00"},
		{"timestamp", "infinity", `"infinity"`, "infinity"},
		{"_int4", "{}", `[]`, "{}"},
		{"_text", `{a,NULL,"NULL","","{\",\\"}`, `["a",null,"NULL","","{\",\\"]`, `{"a",NULL,"NULL","","{\",\\"}`},
	} {
		if got := AppendJSON(nil, c.name, []byte(c.text)); string(got) != c.json {
			t.Errorf("%s %s as JSON: %s", c.name, c.text, got)
		}
		if got, err := FromJSON(c.name, []byte(c.json)); err != nil || got == nil || string(got) != c.back {
			t.Errorf("%s from %s: %q, %v", c.name, c.json, got, err)
		}
	}
	if got := AppendJSON(nil, "_bool", []byte("{{t},{f}}")); string(got) != "[[true],[false]]" {
		t.Errorf("two dimensions: %s", got)
	}
}
