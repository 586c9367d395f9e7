package distributed

import (
	"context"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/eval"
)

// fixPeriods evaluates the times of the scans that read the past. They travel with the terms, so all nodes use the same.
func (q *query) fixPeriods(ctx context.Context) error {
	for _, s := range q.Scans {
		if s.Past == nil {
			continue
		}
		if q.terms.Periods == nil {
			q.terms.Periods = make([]plan.Period, len(q.Scans))
		}
		if q.clock == 0 {
			q.clock = q.exec.Cluster().Timestamp()
		}
		err := q.guard(func() {
			x := q.newRun(ctx)
			defer x.Close()
			q.terms.Periods[s.Number] = s.Past.Period(x, q.clock)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// period returns the times at which the scan reads, or zero for the present.
func (s *scan) period() plan.Period {
	if s.node.Past == nil {
		return plan.Period{}
	}
	if s.node.Number >= len(s.terms.Periods) || s.terms.Periods[s.node.Number].To <= 0 {
		eval.Fail(errTask)
	}
	return s.terms.Periods[s.node.Number]
}
