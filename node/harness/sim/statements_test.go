package sim

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
)

// play runs a script at QUORUM. A line "statement => a, b" expects these rows in any order, and "statement !! text"
// an error with that text. BEGIN{ … }COMMIT is short for BEGIN TRANSACTION … COMMIT TRANSACTION.
func (s story) play(script string) {
	s.t.Helper()
	expand := strings.NewReplacer("BEGIN{", "BEGIN TRANSACTION ", "}COMMIT", " COMMIT TRANSACTION", "SQL: ", chooseSQL)
	for line := range strings.Lines(strings.ReplaceAll(script, "\\\n", " ")) {
		line = strings.TrimSpace(expand.Replace(line))
		if line == "" || strings.HasPrefix(line, "--") {
			continue
		}
		line, refusal, refused := strings.Cut(line, " !! ")
		cql, rows, checked := strings.Cut(line, " =>")
		r := s.try(consistency.Quorum, cql)
		slices.Sort(r.Rows)
		switch got := strings.Join(r.Rows, ", "); {
		case refused != (r.Err != nil), refused && !strings.Contains(r.Err.Error(), refusal):
			s.t.Errorf("%s: error %v, want %q", cql, r.Err, refusal)
		case checked && got != strings.TrimSpace(rows):
			s.t.Errorf("%s: got %q, want %q", cql, got, strings.TrimSpace(rows))
		}
	}
}
