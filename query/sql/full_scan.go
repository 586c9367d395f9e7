package sql

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const scanWarningPrefix = "This query scans the whole table "

func isScanWarning(text string) bool { return strings.HasPrefix(text, scanWarningPrefix) }

// ScanWarning returns the statement's warning of a full scan, if it gives one. A log table has no key to name.
func (s *Statement) ScanWarning(scan *Scan) []string {
	t := scan.Table
	if !s.WarnsOfScans || t.IsLog() {
		return nil
	}
	// The rollups that stand for expired points are no item of FROM. The scan of the points has the warning.
	hasRollups := func(points *Scan) bool { return points.withRollups }
	if scan.item == "" && !hasRollups(scan) && slices.ContainsFunc(s.Scans, hasRollups) {
		return nil
	}
	narrow := "a selective condition on an indexed column"
	if c := scan.givenKeyWithoutLookup(); c != nil {
		narrow += fmt.Sprintf(": SQL cannot look up the partition key, because column %s is of type %s", c.Name, c.Type)
	} else if t.HiddenKey() == nil {
		narrow = fmt.Sprintf("its partition key (%s) or %s", strings.Join(build.Names(t.PartitionKey), ", "), narrow)
	}
	return []string{fmt.Sprintf("%s%s. To avoid that, give %s. To accept it, add ALLOW FILTERING",
		scanWarningPrefix, t.FullName(), narrow)}
}

// givenKeyWithoutLookup returns a column of the partition key whose equal values can have different bytes, if the scan
// has a condition on each column of that key. Otherwise it returns nil.
func (s *Scan) givenKeyWithoutLookup() (found *schema.Column) {
	for _, c := range s.Table.PartitionKey {
		at := slices.IndexFunc(s.Selectors, func(sel Selector) bool { return !sel.Computed && sel.Name == c.Name })
		if at < 0 || !s.Selectors[at].Expr.Columns().In(eval.ColumnsOf(s.Where...)) {
			return nil
		}
		if found == nil && c.Mask == nil && !s.isColumn(s.Selectors[at].Expr, c) {
			found = c
		}
	}
	return found
}

// InheritWarnings gives a statement that was planned again as SQL the warnings that the choice of SQL had caused.
func InheritWarnings(fresh, old *plan.Plan) {
	was, wasSQL := old.Body.(*Statement)
	if now, isSQL := fresh.Body.(*Statement); isSQL && wasSQL {
		fresh.Warnings, now.WarnsOfScans = old.Warnings, was.WarnsOfScans
	}
}
