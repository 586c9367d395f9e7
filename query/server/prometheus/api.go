// Package prometheus lets nodedb stand in for a Prometheus server: it stores what remote write sends, and answers
// PromQL with Prometheus' own engine through its HTTP API. Package httpapi serves the endpoints.
//
// Start reading at Endpoints for queries, and at Write for remote write.
package prometheus

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sched"
)

// Where the data is stored.
const (
	// DefaultKeyspace is the keyspace of requests that name none.
	DefaultKeyspace = "prometheus"

	samplesTable    = "samples"
	valueColumn     = "value"
	histogramColumn = "histogram" // a native histogram, as the protobuf message that remote write sent
	metadataTable   = "metadata"
	helpColumn      = "help"
)

// The limits of a query. Its memory is also charged to the request's account, which may refuse it earlier.
const (
	// MaxSeries bounds the series that a query reads.
	MaxSeries = 1_000_000
	// MaxSamples bounds the samples that a query reads before it runs, and those that the engine holds at one time.
	MaxSamples = 50_000_000
	// MaxSteps bounds the points of one series in a range query's result, as in Prometheus.
	MaxSteps = 11_000
	// MaxSubquerySteps bounds the steps of a query's subqueries together.
	MaxSubquerySteps = 10_000_000
	// MaxVisits bounds how often a function of a range visits the samples of one series, over all steps. The engine
	// notices a cancellation only between two series.
	MaxVisits = 200_000_000
	// MaxTime bounds how long a query runs.
	MaxTime = 2 * time.Minute
	// MaxQueryBytes bounds the text of a query, and that of a request's selectors together.
	MaxQueryBytes = 64 << 10
	// MaxTokens bounds the names, numbers, strings and operators of a query.
	MaxTokens = 8192
	// MaxDepth bounds the nesting of a query's expressions.
	MaxDepth = 256
	// MaxPatternSize bounds a query's regular expressions together, in characters, with repetitions written out.
	MaxPatternSize = 100_000
)

// Engine is what the endpoints need of *query.Engine.
type Engine interface {
	ReadTable(s *query.Session, q query.TableQuery, run func(*query.TableReader) error) error
}

// Request is a request to one of the Endpoints.
type Request struct {
	Session  *query.Session
	Keyspace string // "": DefaultKeyspace
	Level    consistency.Level
	Label    string // the path's {name}
	// Form reads the parameters, of the URL and of a posted form. It is called once the role is known to be allowed.
	Form func() (url.Values, error)
}

// Endpoint is a route of Prometheus' HTTP API.
type Endpoint struct {
	Path, ID, Summary string
	Parameters        []string // beside keyspace and consistency
	Posted            bool     // it also accepts its parameters as a posted form

	table  string // that it reads; "": none
	answer func(*call, context.Context) error
}

var selecting = []string{"match[]", "start", "end", "limit"}

// Endpoints lists the routes that Prometheus' clients read, Grafana among them.
var Endpoints = []Endpoint{
	{"/api/v1/query", "promQuery", "Evaluate PromQL at one time",
		[]string{"query", "time", "timeout", "limit", "lookback_delta"}, true, samplesTable, (*call).instant},
	{"/api/v1/query_range", "promQueryRange", "Evaluate PromQL over a range of time",
		[]string{"query", "start", "end", "step", "timeout", "limit", "lookback_delta"}, true, samplesTable, (*call).ranged},
	{"/api/v1/series", "promSeries", "List the series that match selectors", selecting, true, samplesTable, (*call).series},
	{"/api/v1/labels", "promLabels", "List label names", selecting, true, samplesTable, (*call).labelNames},
	{"/api/v1/label/{name}/values", "promLabelValues", "List the values of a label",
		selecting, false, samplesTable, (*call).labelValues},
	{"/api/v1/metadata", "promMetadata", "List the types and help texts of metrics",
		[]string{"metric", "limit", "limit_per_metric"}, false, metadataTable, (*call).metadata},
	{"/api/v1/format_query", "promFormat", "Format a PromQL query", []string{"query"}, true, "", (*call).format},
	{"/api/v1/status/buildinfo", "promBuildInfo", "Get the version of the PromQL engine", nil, false, "", fixed(buildInfo)},
	{"/api/v1/rules", "promRules", "List rules; there are none", nil, false, "", fixed(`{"groups":[]}`)},
	{"/api/v1/alerts", "promAlerts", "List alerts; there are none", nil, false, "", fixed(`{"alerts":[]}`)},
	{"/api/v1/targets", "promTargets", "List scrape targets; there are none", nil, false, "",
		fixed(`{"activeTargets":[],"droppedTargets":[],"droppedTargetCounts":{}}`)},
	{"/api/v1/targets/metadata", "promTargetMetadata", "List the metrics of scrape targets; there are none", nil, false, "", fixed(`[]`)},
	{"/api/v1/scrape_pools", "promScrapePools", "List scrape pools; there are none", nil, false, "", fixed(`{"scrapePools":[]}`)},
	{"/api/v1/alertmanagers", "promAlertmanagers", "List Alertmanagers; there are none", nil, false, "",
		fixed(`{"activeAlertmanagers":[],"droppedAlertmanagers":[]}`)},
	{"/api/v1/status/flags", "promFlags", "List Prometheus' flags; there are none", nil, false, "", fixed(`{}`)},
	{"/api/v1/status/config", "promConfig", "Get Prometheus' configuration, which is empty", nil, false, "", fixed(`{"yaml":"{}\n"}`)},
	{"/api/v1/query_exemplars", "promExemplars", "List exemplars; none are stored", nil, true, "", fixed(`[]`)},
}

// buildInfo has the release of Prometheus whose engine go.mod names. Clients choose features by it.
const buildInfo = `{"application":"nodedb","version":"3.17.0","revision":"","branch":"","buildUser":"","buildDate":"",` +
	`"goVersion":""}`

func fixed(data string) func(*call, context.Context) error {
	return func(c *call, _ context.Context) error {
		c.out.raw(data)
		return nil
	}
}

// call is a request under way.
type call struct {
	*Request
	form            url.Values
	table           *query.TableReader // nil: the endpoint reads none
	memory          *budget.Meter
	out             output
	task            sched.Task
	unchecked       float64 // samples since its last checkpoint
	warnings, infos []string
}

// Answer returns the JSON body of a successful response. It stays charged to the account in ctx.
func (e *Endpoint) Answer(ctx context.Context, engine Engine, r *Request) ([]byte, error) {
	c := &call{Request: r, memory: budget.NewMeter(ctx, nil)}
	c.out.memory, c.task = c.memory, sched.Begin(ctx)
	defer c.task.End()
	var err error
	if e.table == "" {
		err = c.run(ctx, e)
	} else {
		q := query.TableQuery{Kind: "PROMQL", Keyspace: cmp.Or(r.Keyspace, DefaultKeyspace), Table: e.table, Level: r.Level}
		err = engine.ReadTable(r.Session, q, func(t *query.TableReader) error {
			if c.table = t; t.Table == nil && e.table == samplesTable {
				c.warnings = append(c.warnings, "the table "+q.Keyspace+"."+q.Table+" does not exist; remote write creates it")
			}
			return c.run(ctx, e)
		})
	}
	return c.out.bytes, err
}

func (c *call) run(ctx context.Context, e *Endpoint) (err error) {
	if c.form, err = c.Form(); err != nil {
		return err
	}
	timeout, err := c.duration("timeout", MaxTime)
	if err != nil {
		return err
	}
	timeout = min(timeout, MaxTime)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c.out.raw(`{"status":"success","data":`)
	if c.table == nil {
		err = e.answer(c, ctx)
	} else {
		err = c.table.Watch(ctx, c.title(e), func(ctx context.Context) error { return e.answer(c, ctx) })
	}
	c.out.notes("warnings", c.warnings)
	c.out.notes("infos", c.infos)
	c.out.raw("}")
	switch {
	case c.memory.Err() != nil:
		return unprocessable(plan.MemoryError(c.memory.Err()))
	case err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
		return wire.Errorf(wire.CodeReadTimeout, "query timed out after %v; narrow its selectors or its range of time", timeout)
	}
	return err
}

// title is what operators see of a request.
func (c *call) title(e *Endpoint) string {
	if text := c.form.Get("query"); text != "" {
		return "PromQL: " + withoutStrings(text)
	}
	return "PromQL: " + e.Summary
}
