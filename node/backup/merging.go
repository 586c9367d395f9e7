package backup

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file plans what --merge does to a table that exists while the rows are written, and how that ends.

// planMerge marks a table as Restoring, and plans that the index which is part of a numeric primary key gets the merged
// rows. If the table lacks the backup's, an earlier merge may have been cut off.
func (k *keyspacePlanner) planMerge(from, live *schema.Table) error {
	var drop, create string
	if i := slices.IndexFunc(live.Indexes, live.IsKeyIndex); i >= 0 {
		x := live.Indexes[i]
		drop = "DROP INDEX IF EXISTS " + types.QuoteName(live.Keyspace) + "." + types.QuoteName(x.Name)
		create = unlessThere("INDEX", x.Create(live))
	} else if i := slices.IndexFunc(from.Indexes, from.IsKeyIndex); i >= 0 && live.Transactional() {
		create = k.createIndex(from.Indexes[i], from, live)
	}
	to, mark := k.targets[from], k.incompleteComment(from)
	if to.keyIndex, to.comment = create, live.Options.OwnComment(); create != "" {
		mark += " (it lacks its key index until then, and accepts equal keys)"
	}
	if err := k.add(&k.before, to.setComment(mark+schema.MergingComment+to.comment)); err != nil {
		return err
	}
	if drop != "" {
		if err := k.add(&k.before, drop); err != nil {
			return err
		}
	}
	if create != "" {
		k.addOrLeaveOut(&k.after, "The key index of "+live.FullName(), create)
	}
	return nil
}

func (t *target) setComment(comment string) string {
	return "ALTER TABLE " + t.quoted() + " WITH comment = " + types.QuoteString(comment)
}

// mergeEnds returns the statements that give the tables that existed their key indexes and their own comments again.
func (p *restorePlan) mergeEnds() (statements []string) {
	for _, from := range p.asked.tables {
		to := p.targets[from]
		if to.keyIndex != "" {
			statements = append(statements, to.keyIndex)
		}
		if !to.incomplete {
			statements = append(statements, to.setComment(to.comment))
		}
	}
	return statements
}

// isFinal reports whether the cluster has refused rows for a reason that repeating the restore does not remove.
func isFinal(err error) bool {
	refusal, ok := errors.AsType[*remote.Refusal](err)
	return ok && refusal.Status == http.StatusBadRequest
}

// giveUp ends the merges after a final refusal of rows.
func (r *restoring) giveUp(ctx context.Context) {
	r.gaveUp = r.execute(ctx, r.mergeEnds()) == nil // else the advice has the statements
}

// mergeAdvice says what a restore that has failed leaves of the tables that existed.
func (r *restoring) mergeAdvice() string {
	ends := r.mergeEnds()
	if len(ends) == 0 || r.gaveUp {
		return ""
	}
	text := ".\nUntil then, their expired data and tombstones are not deleted."
	for _, from := range r.tables {
		if to := r.targets[from]; to.keyIndex != "" {
			text += fmt.Sprintf(" %s lacks its key index, and accepts equal keys.", to)
		}
	}
	for i := range ends {
		ends[i] = strings.TrimSuffix(ends[i], ";") + ";"
	}
	return text + " To give the merge up instead, run:\n  " + strings.Join(ends, "\n  ")
}
