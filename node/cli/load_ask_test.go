package cli

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/formats"
)

func TestAskChoice(t *testing.T) {
	doubt := &formats.Doubt{Question: "line 1 may not be the header",
		Choices: []formats.Choice{{Option: "header", Value: "1"}, {Option: "header", Value: "none"}}}
	for answer, want := range map[string]string{"1\n": "1", " 2\n": "none", "3\n": "", "\n": "", "": "", "yes\n": ""} {
		var out strings.Builder
		choice, ok := askChoice(strings.NewReader(answer), &out, doubt)
		if choice.Value != want || ok != (want != "") || !strings.Contains(out.String(), "--header none") {
			t.Errorf("%q: %+v, %v after %q", answer, choice, ok, out.String())
		}
	}
}
