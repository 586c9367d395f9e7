package load

import (
	"strings"
	"testing"
)

func TestWriteNullsIsAdvisedOnlyWhereItApplies(t *testing.T) {
	for apart, want := range map[bool]string{false: "clears those values", true: "does not apply"} {
		n, w := nulls{hadRows: true}, newRow(1, 1, "", 1)
		w.null[0] = true
		n.apply(w, []column{{name: "v", kind: "regular"}}, apart)
		if got := strings.Join(n.report(), "\n"); !strings.Contains(got, want) {
			t.Errorf("written apart: %t: got %q, want %q", apart, got, want)
		}
	}
}
