package httpapi

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/exec"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
)

// partial is an engine whose statements make some writes and then fail with an error that reads "nothing was done".
type partial struct {
	keyed
	writes []error
	kept   atomic.Int32
}

func (e *partial) Again(context.Context, query.Language, string, string) (exec.Again, error) {
	return exec.AgainMore, nil
}

func (e *partial) RunBuilt(ctx context.Context, s *query.Session, st cql.Statement, p *query.Params) (*query.Result, error) {
	if st.Kind() == "UPDATE" {
		e.kept.Add(1)
	}
	return e.keyed.RunBuilt(ctx, s, st, p)
}

func (e *partial) Query(_ context.Context, _ *query.Session, _ string, p *query.Params) (*query.Result, error) {
	for _, err := range e.writes {
		p.Effects.Note(err)
	}
	return nil, &wire.Error{Code: wire.CodeUnavailable, Message: "too few replicas"}
}

// The writes that a request has made decide whether its key is released, not its last error.
func TestAKeyIsKeptAfterAPartialWrite(t *testing.T) {
	refused := &coordinator.Unavailable{}
	for name, c := range map[string]struct {
		writes   []error
		released int
	}{
		"no write":          {nil, 1},
		"refused writes":    {[]error{refused, &coordinator.Overloaded{}}, 1},
		"an applied write":  {[]error{nil, refused}, 0},
		"a write timed out": {[]error{refused, &coordinator.Timeout{}}, 0},
	} {
		e := &partial{keyed: keyed{fake: &fake{}, t: t, mine: "true"}, writes: c.writes}
		s := newServer(t, e.fake, func(o *Options) {
			o.Engine, o.Stamp = e, func() int64 { return 7 }
			o.Copies = func() map[string]int { return map[string]int{"dc": 1} }
		})
		w := do(s, "POST", "/v1/query", `{"cql":"INSERT INTO b SELECT * FROM a"}`, keyHeader, "a")
		if w.Code != 503 || e.deleted != c.released || int(e.kept.Load()) != 1-c.released {
			t.Errorf("%s: status %d, key released %d times, failure stored %d times", name, w.Code, e.deleted, e.kept.Load())
		}
	}
}
