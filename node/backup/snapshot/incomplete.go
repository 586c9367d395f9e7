package snapshot

import (
	"math"
	"strings"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// IncompleteComment begins the comment that a table has from its creation by a restore until all its rows are written.
const IncompleteComment = "incomplete: being restored from "

// IsIncomplete reports whether a restore has created a table and has not finished yet.
func IsIncomplete(t *schema.Table) bool {
	return t.Options.GCGraceSeconds == math.MaxInt32 && strings.HasPrefix(t.Options.Comment, IncompleteComment)
}
