package api

import (
	"strings"
	"testing"
)

func TestSpansFitATerminal(t *testing.T) {
	var out strings.Builder
	printSpans(&out, &OrderedTable{Table: "ks.t", Spans: []Span{
		{After: "-9223372036854775808"}, {After: "1:20", From: "https://" + strings.Repeat("é", 1000) + "/42"}, {},
	}})
	for _, want := range []string{"the first", "https://é", "é…é", "é/42", "not shown to this role"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing in:\n%s", want, &out)
		}
	}
}
