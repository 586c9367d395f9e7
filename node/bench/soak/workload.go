package soak

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nodedb/nodedb/node/localcluster"
)

// expirySlack allows for TTLs in whole seconds, and for an attempt that a node ran after its client had given up.
const expirySlack = 5 * time.Second

// A workload writes and checks one table. Its statements are templates; see expand.
type workload struct {
	name   string
	sql    bool // it uses the PostgreSQL port, and not CQL
	schema []string
	// writes has the statement of each stage. Each is idempotent, because it is repeated until it is acknowledged.
	writes [stages]string
	// reads together return all rows as ID|VALUE.
	reads []string
	// expires says that rows get a TTL, and are neither updated nor deleted.
	expires bool
	// conditional says that the writes are lightweight transactions.
	conditional bool
	// atomic says that a step is one transaction, which also stores its number. The reads return that as STEP|head.
	atomic bool
	// extra runs after each step, while the table's rows are known exactly.
	extra func(ctx context.Context, w *workload, c *client, step int) error

	model
	rate  int // steps per second
	steps stepLog
}

// expand fills in a template for one write of a row. A repeated statement keeps its timestamp, so an attempt that
// arrives late can't overwrite a later write.
func (w *workload) expand(template string, id int, s stage) string {
	ttl := int(lifetime.Seconds())
	if id <= w.permanent {
		ttl = 0
	}
	return strings.NewReplacer("$table", w.name, "$id", strconv.Itoa(id), "$bucket", strconv.Itoa(id%buckets),
		"$value", "'"+w.value(id, s)+"'", "$ttl", strconv.Itoa(ttl),
		"$now", strconv.FormatInt(time.Now().UnixMicro(), 10)).Replace(template)
}

func (w *workload) create(ctx context.Context, c *client) error {
	for _, template := range w.schema {
		if _, _, err := c.run(ctx, w.sql, w.expand(template, 0, inserted)); err != nil {
			return err
		}
	}
	return nil
}

// step makes the next step's writes, and returns once they are acknowledged.
func (w *workload) step(ctx context.Context, c *client) error {
	step := w.steps.count() + 1
	var statements []string
	for s, id := range w.after(step) {
		if w.writes[s] != "" && w.gets(id, stage(s)) {
			statements = append(statements, w.expand(w.writes[s], id, stage(s)))
			if stage(s) != deleted {
				c.traffic.written.Add(int64(w.valueBytes))
			}
		}
	}
	if w.atomic {
		statements = []string{fmt.Sprintf("BEGIN ISOLATION LEVEL SERIALIZABLE; %s; "+
			"UPDATE head SET step = step + 1 WHERE id = 0 AND step = %d; COMMIT", strings.Join(statements, "; "), step-1)}
	}
	for _, statement := range statements {
		rows, repeated, err := c.run(ctx, w.sql, statement)
		if err != nil {
			return err
		}
		if w.conditional && !repeated && !isApplied(rows) {
			return fmt.Errorf("%w: %s was not applied: %q", errWrong, statement, rows)
		}
	}
	w.steps.add(time.Now())
	if w.extra == nil {
		return nil
	}
	return w.extra(ctx, w, c, step)
}

func isApplied(rows []string) bool {
	return len(rows) == 1 && strings.HasPrefix(strings.ToLower(rows[0]), "true")
}

// stepRange says that a read or a backup has all steps up to least, and none beyond most.
type stepRange struct{ least, most int }

// verify reads the whole table and checks it, also while steps are made. A restored table is checked against the steps
// of its backup, which is nil otherwise.
func (w *workload) verify(ctx context.Context, c *client, backup *stepRange) error {
	began, least := time.Now(), w.steps.count()
	expired := w.steps.before(began.Add(-lifetime - expirySlack))
	var rows []string
	for _, template := range w.reads {
		more, _, err := c.run(ctx, w.sql, w.expand(template, 0, inserted))
		if err != nil {
			return err
		}
		rows = append(rows, more...)
	}
	steps := stepRange{least, w.steps.count() + 1}
	if backup != nil {
		steps = *backup
	}
	switch {
	case w.expires:
		mayHaveExpired := w.steps.before(time.Now().Add(-lifetime+expirySlack)) + 1
		return w.check(rows, progress{steps.least, 0, expired}, progress{steps.most, 0, mayHaveExpired})
	case w.atomic:
		return w.checkAtomic(rows, steps)
	}
	return w.check(rows, w.after(steps.least), w.after(steps.most))
}

// checkAtomic requires exactly the rows of the step whose number the same query has read.
func (w *workload) checkAtomic(rows []string, steps stepRange) error {
	for i, row := range rows {
		step, err := strconv.Atoi(strings.TrimSuffix(row, "|head"))
		switch {
		case err != nil:
			continue
		case step < steps.least:
			return fmt.Errorf("%w: the last transaction is %d, and %d was committed", errLost, step, steps.least)
		case step > steps.most:
			return fmt.Errorf("%w: transaction %d has never begun", errWrong, step)
		}
		return w.check(slices.Delete(rows, i, i+1), w.after(step), w.after(step))
	}
	return fmt.Errorf("%w: the row of the table head", errLost)
}

// expect runs a query whose rows are known.
func (w *workload) expect(ctx context.Context, c *client, query string, want ...string) error {
	got, _, err := c.run(ctx, w.sql, query)
	if err != nil {
		return err
	}
	if difference := localcluster.Difference(got, want, false); difference != "" {
		return fmt.Errorf("%w: %s: %s", errWrong, query, difference)
	}
	return nil
}
