package query

import (
	"errors"
	"math"
	"math/rand/v2"
	"net/netip"
	"uuid"

	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/wire"
)

// SetTraceProbability has a share of all statements, 0 to 1, traced unasked.
func (e *Engine) SetTraceProbability(p float64) { e.tracing.Store(math.Float64bits(p)) }

// draw decides whether a request is traced unasked.
func (e *Engine) draw(s *Session, p *Params) bool {
	share := e.tracing.Load()
	if share == 0 || p.Trace || s.Internal {
		return false
	}
	if p.Drawn {
		return p.Sampled
	}
	return rand.Float64() < math.Float64frombits(share)
}

// sample runs a request with a trace of which its client learns nothing. Its client did not ask for it, so it has no values.
func (e *Engine) sample(s *Session, text string, p *Params, run func() (*Result, error)) (*Result, error) {
	p.Trace, p.TraceID = true, uuid.New()
	defer func() { p.Trace, p.TraceID = false, trace.ID{} }()
	client, _ := netip.ParseAddrPort(s.Client)
	e.traces.Begin(trace.Session{ID: p.TraceID, Client: client, Role: s.Identity, Command: "QUERY", Request: "Execute CQL3 query", Unasked: true,
		Parameters: map[string]string{"query": activity.WithoutValues(text), "consistency_level": p.Level.String()}})
	defer e.traces.End(p.TraceID)
	res, err := run()
	if err != nil {
		refusal := &wire.Error{Code: wire.CodeServer}
		errors.As(err, &refusal)
		e.traces.Fail(p.TraceID, refusal.Code.String())
		return nil, err
	}
	res.TraceID = trace.ID{}
	return res, nil
}
