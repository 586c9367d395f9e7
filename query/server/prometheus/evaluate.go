package prometheus

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"

	"github.com/nodedb/nodedb/query/wire"
)

const (
	// subqueryStep is the step of a subquery that names none, as with Prometheus' default evaluation interval.
	subqueryStep = time.Minute
	// defaultLookback is how old the sample of a step may be.
	defaultLookback = 5 * time.Minute
	// maxNotes bounds the warnings of a response, and its infos.
	maxNotes = 10
	// heldSampleBytes is charged for each sample that the engine may hold: a point, in a slice that grows.
	heldSampleBytes = 24
	// numberBytes is the longest label value that count_values makes of a number.
	numberBytes = 330
)

// tier is an engine that holds at most so many samples.
//
// The engine can't charge an account, but it stops at its limit. So a query reserves the memory of the smallest tier and
// runs there; if that is too small, it reserves the next and runs again, on the series that it has already read.
type tier struct {
	samples int
	engine  func() *promql.Engine // made at its first use: a node that gets no PromQL pays nothing
}

var tiers = func() (all []tier) {
	for size := 16 << 10; len(all) == 0 || all[len(all)-1].samples < MaxSamples; size *= 4 {
		samples := min(size, MaxSamples)
		all = append(all, tier{samples, sync.OnceValue(func() *promql.Engine {
			return promql.NewEngine(promql.EngineOpts{
				Logger: slog.Default(), MaxSamples: samples, Timeout: MaxTime, Parser: newParser(),
				EnableAtModifier: true, EnableNegativeOffset: true,
				NoStepSubqueryIntervalFn: func(int64) int64 { return subqueryStep.Milliseconds() },
			})
		})})
	}
	return all
}()

// planner makes a query on an engine.
type planner func(context.Context, *promql.Engine, *source, promql.QueryOpts) (promql.Query, error)

func (c *call) instant(ctx context.Context) error {
	at, err := c.moment("time", time.Now().UnixMilli())
	if err != nil {
		return err
	}
	return c.evaluate(ctx, func(ctx context.Context, e *promql.Engine, from *source, o promql.QueryOpts) (promql.Query, error) {
		return e.NewInstantQuery(ctx, from, o, c.form.Get("query"), time.UnixMilli(at))
	})
}

func (c *call) ranged(ctx context.Context) error {
	for _, name := range []string{"start", "end", "step"} {
		if c.form.Get(name) == "" {
			return badData(name, "it is required")
		}
	}
	start, end, err := c.period()
	step, badStep := c.duration("step", 0)
	if err = cmp.Or(err, badStep); err != nil {
		return err
	}
	if end < start {
		return badData("end", "end timestamp must not be before start time")
	}
	if (end-start)/step.Milliseconds() > MaxSteps {
		return wire.Errorf(wire.CodeSyntax, "exceeded maximum resolution of %d points per timeseries; use a larger step", MaxSteps)
	}
	return c.evaluate(ctx, func(ctx context.Context, e *promql.Engine, from *source, o promql.QueryOpts) (promql.Query, error) {
		return e.NewRangeQuery(ctx, from, o, c.form.Get("query"), time.UnixMilli(start), time.UnixMilli(end), step)
	})
}

func (c *call) evaluate(ctx context.Context, plan planner) error {
	limit, badLimit := c.limit("limit")
	lookback, badLookback := c.duration("lookback_delta", defaultLookback)
	expr, err := c.expression()
	if err = cmp.Or(badLimit, badLookback, err); err != nil {
		return err
	}
	from := &source{call: c, expr: expr, selected: map[string][]*series{}, consumers: consumersOf(expr), lookback: lookback}
	perSample := sampleBytes(expr)
	if text := c.form.Get("query"); strings.Contains(text, "absent") || strings.Contains(text, "count_values") {
		from.longestLabel = max(len(text), numberBytes) // these make labels of matchers and of numbers
	}
	if err := from.chargeEstimates(); err != nil {
		return err
	}
	reserved := 0
	for _, t := range tiers {
		if err := c.memory.Charge(capped(float64(t.samples-reserved) * perSample)); err != nil {
			return err
		}
		reserved, from.asked = t.samples, 0
		q, err := plan(ctx, t.engine(), from, promql.NewPrometheusQueryOpts(false, lookback, nil))
		if err != nil {
			return badData("query", err)
		}
		if t.samples == tiers[0].samples {
			err = c.admitSubqueries(q.Statement())
		}
		if err == nil {
			err = c.write(q.Exec(ctx), limit)
		}
		q.Close()
		if tooMany := promql.ErrTooManySamples(""); !errors.As(err, &tooMany) {
			return unprocessable(err)
		}
	}
	return tooManySamples()
}

func (c *call) admitSubqueries(planned parser.Statement) error {
	s, ok := planned.(*parser.EvalStmt)
	if !ok {
		return wire.Errorf(wire.CodeServer, "the engine planned a %T", planned)
	}
	steps, visits := subquerySteps(s.Expr, float64(s.End.UnixMilli()-s.Start.UnixMilli()), float64(s.Interval.Milliseconds()))
	if steps > MaxSubquerySteps {
		return wire.Errorf(wire.CodeInvalid, "the subqueries have %.0f steps, and the limit is %d; use a larger step", steps, MaxSubquerySteps)
	}
	return cmp.Or(checkVisits(visits), c.memory.Charge(int(steps)*stepBytes))
}

func tooManySamples() error {
	return wire.Errorf(wire.CodeInvalid, "query processing would load too many samples into memory: the limit is %d; "+
		"narrow its selectors or its range of time", MaxSamples)
}

func (c *call) write(res *promql.Result, limit int) error {
	if res.Err != nil {
		return res.Err
	}
	warnings, infos := res.Warnings.AsStrings(c.form.Get("query"), maxNotes, maxNotes)
	slices.Sort(warnings)
	slices.Sort(infos)
	c.warnings, c.infos = append(c.warnings, warnings...), infos
	switch v := res.Value.(type) {
	case promql.Matrix:
		c.out.result(truncated(c, v, limit))
	case promql.Vector:
		c.out.result(truncated(c, v, limit))
	default:
		c.out.result(v)
	}
	return nil
}

func (c *call) format(context.Context) error {
	expr, err := c.expression()
	if err == nil {
		c.out.text(parser.Prettify(expr))
	}
	return err
}
