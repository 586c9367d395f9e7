package systables

import "testing"

func TestEveryTableIsDescribed(t *testing.T) {
	for _, d := range definitions {
		if descriptions[d.keyspace+"."+d.name] == "" {
			t.Errorf("%s.%s is missing in descriptions", d.keyspace, d.name)
		}
	}
	if len(descriptions) != len(definitions) {
		t.Errorf("got %d descriptions for %d tables", len(descriptions), len(definitions))
	}
}
