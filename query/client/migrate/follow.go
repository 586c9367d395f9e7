package migrate

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
)

// A pass has caught up with the time T only if all of this holds:
//
//  1. It read the source's schema after T, so that it knew every table and column that had data at T.
//  2. It read every row after T. A resumed pass has not.
//  3. It left no difference behind, other than the rows that it reports as rejected.

const utcLayout = time.DateTime + " UTC"

// repeat runs one pass, or with Options.Follow one after the other. A pass that a schema change has broken is resumed.
func (m *migration) repeat(ctx context.Context) error {
	schema := newSchemaTracker(m)
	for began := m.began; ; {
		failure := schema.apply(ctx)
		if failure == nil {
			failure = m.reportedPass(ctx, began)
		}
		if failure != nil && ctx.Err() != nil || failure == nil && !m.o.Follow {
			return failure
		}
		again := failure == nil || schema.maySettle(failure)
		if failure == nil {
			schema.settlesBy = time.Now().Add(schemaAgreement) // The next change may reach another node first.
		}
		if again {
			if clock.Sleep(ctx, restBetween) != nil {
				return context.Cause(ctx)
			}
		}
		began = time.Now()
		if changed, err := schema.read(ctx); err != nil || !again && !changed {
			return cmp.Or(failure, err)
		}
	}
}

// reportedPass runs a pass, and reports how far it has caught up.
func (m *migration) reportedPass(ctx context.Context, began time.Time) error {
	m.count()
	s, run := &m.summary, m.pass
	keptBefore := s.Kept + s.Newer
	if m.o.Verify {
		run = m.verifyingPass
	}
	if err := run(ctx, began); err != nil {
		return err
	}
	m.count()
	if !m.o.Verify {
		resumed := m.run != began.UnixMicro() || m.passes == 0 && s.Resumed
		s.Behind = m.reasonsBehind(resumed, s.Kept+s.Newer > keptBefore)
		began = time.UnixMicro(min(m.run, began.UnixMicro()))
		if resumed && !m.o.Follow && !m.o.DualWrites {
			m.note("resumed an import that began at %s. Run it again for what the source has received since",
				began.UTC().Format(utcLayout))
		}
	}
	m.passes++
	s.Passes, s.InStep = m.passes, began.UTC().Truncate(time.Second)
	if m.o.Passed != nil {
		m.o.Passed(*s)
	}
	return nil
}

// verifyingPass also fails for a table or column that the source gets during the comparison, and this cluster lacks.
func (m *migration) verifyingPass(ctx context.Context, began time.Time) error {
	if err := m.requireSchema(ctx); err != nil {
		return err
	}
	if err := m.pass(ctx, began); err != nil {
		return err
	}
	if err := m.selected(ctx); err != nil {
		return err
	}
	return m.requireSchema(ctx)
}

// reasonsBehind returns Summary.Behind. kept says that the pass has left values alone as local writes.
func (m *migration) reasonsBehind(resumed, kept bool) (reasons []string) {
	if resumed {
		reasons = append(reasons, "this pass resumed an earlier one, and the next reads all rows")
	}
	if len(m.left) > 0 {
		reasons = append(reasons, fmt.Sprintf("the counters of %s were skipped (see --counters)",
			strings.Join(slices.Sorted(maps.Keys(m.left)), ", ")))
	}
	if kept {
		reasons = append(reasons, "rows that seem to have been written in this cluster differ from the source "+
			"(see --verify and --ignore-local-writes)")
	}
	if s := &m.summary; s.Different+s.Undecided > 0 {
		reasons = append(reasons, fmt.Sprintf("%d rows differ, and %d are undecided", s.Different, s.Undecided))
	}
	return reasons
}
