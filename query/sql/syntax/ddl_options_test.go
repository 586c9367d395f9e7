package syntax

import (
	"strings"
	"testing"
)

func TestAnOptionInBothSpellingsIsRefused(t *testing.T) {
	for _, clauses := range []string{
		"WITH (comment = 'a') AND comment = 'b'",
		"WITH (comment = 'a') TABLESPACE cold WITH comment = 'b'",
	} {
		_, bad := ParseDDL("CREATE TABLE t (k int PRIMARY KEY) " + clauses)
		if bad == nil || !strings.Contains(bad.Message, "Multiple definitions") {
			t.Errorf("%s: %v", clauses, bad)
		}
	}
}
