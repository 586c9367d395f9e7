package schema

import "strings"

// A restore marks the tables that it writes to in their comments, which every release stores, and every client shows:
//
//	a new table     | RestoringComment | what is restored |
//	with --merge    | RestoringComment | what is restored | MergingComment | the table's own comment |
const (
	RestoringComment = "incomplete: being restored from "
	MergingComment   = ", with --merge. Its own comment: "
)

// Restoring reports whether a restore writes to the table, or was cut off. Rows arrive in any order, so no background job
// may delete or summarise data because of what the table has or lacks now.
func (t *Table) Restoring() bool { return strings.HasPrefix(t.Options.Comment, RestoringComment) }

// Merging reports whether the table is Restoring, and existed before that restore.
func (t *Table) Merging() bool {
	return t.Restoring() && strings.Contains(t.Options.Comment, MergingComment)
}

// OwnComment returns the table's comment without the mark of a merge.
func (t *Table) OwnComment() string {
	if !t.Merging() {
		return t.Options.Comment
	}
	_, own, _ := strings.Cut(t.Options.Comment, MergingComment)
	return own
}
