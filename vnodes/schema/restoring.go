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
func (o *TableOptions) Restoring() bool { return strings.HasPrefix(o.Comment, RestoringComment) }

// Merging reports whether the table is Restoring, and existed before that restore.
func (o *TableOptions) Merging() bool {
	return o.Restoring() && strings.Contains(o.Comment, MergingComment)
}

// OwnComment returns the table's comment without the mark of a merge.
func (o *TableOptions) OwnComment() string {
	if !o.Merging() {
		return o.Comment
	}
	_, own, _ := strings.Cut(o.Comment, MergingComment)
	return own
}
