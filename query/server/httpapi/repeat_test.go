package httpapi

import (
	"context"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
)

// keyed is an engine on which a key is free or taken by an attempt that nobody answered, and every request finds too few replicas.
type keyed struct {
	*fake
	t       *testing.T
	mine    string // true or false; if it is empty, too few replicas are up to take the key
	deleted int
}

func (k *keyed) Query(context.Context, *query.Session, string, *query.Params) (*query.Result, error) {
	return nil, &wire.Error{Code: wire.CodeUnavailable, Message: "too few replicas"}
}

func (k *keyed) RunBuilt(ctx context.Context, s *query.Session, st cql.Statement, p *query.Params) (*query.Result, error) {
	switch st.(type) {
	case *cql.Delete:
		k.deleted++
	case *cql.Insert:
		if k.mine == "" {
			return k.Query(ctx, s, "", p)
		}
		r := result(k.t, []query.ColumnSpec{column(k.t, "[applied]", "boolean")}, []string{k.mine})
		r.Columns = append(r.Columns, column(k.t, "request", "blob"), column(k.t, "stamp", "bigint"))
		r.Rows = appendValue(appendValue(r.Rows, p.Values[1]), p.Values[3])
		return r, nil
	case *cql.Update:
		return k.Query(ctx, s, "", p)
	}
	return &query.Result{Kind: query.ResultVoid}, nil
}

// The console offers to send such a request again without a key, so the error must differ from the statement's own.
func TestAKeyThatCannotBeRecordedIsNamed(t *testing.T) {
	for mine, want := range map[string]bool{"": true, "true": false} {
		k := &keyed{fake: &fake{}, t: t, mine: mine}
		s := newServer(t, k.fake, func(o *Options) {
			o.Engine, o.Copies, o.Stamp = k, func() map[string]int { return map[string]int{"dc": 1} }, func() int64 { return 7 }
		})
		w := do(s, "POST", "/v1/query", `{"cql":"UPDATE t SET l = l + [1] WHERE k = 1"}`, keyHeader, "a")
		if w.Code != 503 || strings.Contains(w.Body.String(), `"detail":"cannot record the Idempotency-Key`) != want {
			t.Errorf("first attempt %q: %d: %s", mine, w.Code, w.Body)
		}
	}
}

// A key is given back where nothing was done. That a second attempt did nothing says nothing of the first.
func TestOnlyTheFirstAttemptGivesItsKeyBack(t *testing.T) {
	for mine, want := range map[string]int{"true": 1, "false": 0} {
		k := &keyed{fake: &fake{}, t: t, mine: mine}
		s := newServer(t, k.fake, func(o *Options) {
			o.Engine, o.Copies, o.Stamp = k, func() map[string]int { return map[string]int{"dc": 1} }, func() int64 { return 7 }
		})
		if w := do(s, "POST", "/v1/query", `{"cql":"UPDATE t SET l = l + [1] WHERE k = 1"}`, keyHeader, "a"); w.Code != 503 || k.deleted != want {
			t.Errorf("first attempt %s: %d, given back %d times, want %d: %s", mine, w.Code, k.deleted, want, w.Body)
		}
	}
}
