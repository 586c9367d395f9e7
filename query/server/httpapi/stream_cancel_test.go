package httpapi

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/vnodes/types"
)

// cancellingEngine cancels the request, and returns a page that is not the last.
type cancellingEngine struct {
	Engine
	cancel context.CancelFunc
}

func (e cancellingEngine) Query(context.Context, *query.Session, string, *query.Params) (*query.Result, error) {
	e.cancel()
	return &query.Result{
		Kind: query.ResultRows, Columns: []query.ColumnSpec{{Name: "i", Type: types.IntType}},
		RowCount: 1, Rows: types.AppendElement(nil, []byte{0, 0, 0, 7}), PageState: []byte("more"),
	}, nil
}

func (cancellingEngine) Abandon([]byte) {}

// net/http cancels the request of a client that has closed only its sending side, and still reads.
func TestACancelledStreamDoesNotLookComplete(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s := New(Options{Engine: cancellingEngine{cancel: cancel}, Logger: slog.New(slog.DiscardHandler)})
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/v1/query", strings.NewReader(`{"cql":"S"}`))
	r.Header.Set("Accept", "application/x-ndjson")
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, r)
	if first, last, _ := strings.Cut(w.Body.String(), "\n"); first != `{"i":7}` || !strings.HasPrefix(last, `{"error":`) {
		t.Fatalf("got %q, want a row and an error", w.Body)
	}
}
