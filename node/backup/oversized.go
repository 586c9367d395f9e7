package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A table may have a value from before its change log that is too large for the log. A new table then gets its log as
// the original did: after the rows.

// logOverhead is more than a write gains on its way into a change log.
const logOverhead = 1 << 10

// exceedsLog reports whether a sound page has a value that a table with a change log refuses.
func exceedsLog(t *schema.Table, page []byte) bool {
	const most = limits.LoggedMutation - logOverhead
	if len(page) <= most {
		return false
	}
	partitions, _, _ := row.PageMutations(t.Storage, page) // the node refuses a page that is not sound
	return slices.ContainsFunc(partitions, func(m row.Mutation) bool {
		return slices.ContainsFunc(m.Split(nil), func(part row.Mutation) bool { return part.Size() > most })
	})
}

// mustDeferLog reports whether a page fits its target only without the change log that this restore has given it.
func (r *restoring) mustDeferLog(from *schema.Table, page []byte) bool {
	to := r.targets[from]
	logged := from.Log != nil && !from.LogsOnlyForRecovery() && !r.asked.unlogged
	return to.incomplete && !to.logDeferred && logged && exceedsLog(from, page)
}

// deferLog deletes the log of a new table, and plans another for the end. REQUIRES: no page is under way.
func (r *restoring) deferLog(ctx context.Context, to *target) error {
	options := slices.DeleteFunc(definitionLines(to.definition), func(line string) bool {
		name, _, _ := strings.Cut(line, " = ")
		return name != schema.OptionCDC && name != schema.OptionHistory
	})
	alter := "ALTER TABLE " + to.quoted() + " WITH "
	to.logDeferred, r.after = true, slices.Insert(r.after, 0, alter+strings.Join(options, " AND "))
	r.notes = append(r.notes, fmt.Sprintf("%s has a value that is too large for a change log. "+
		"Its log therefore begins after the restored rows, and does not contain them.", to))
	return r.execute(ctx, []string{alter + "cdc = false AND history = 'off'"})
}
