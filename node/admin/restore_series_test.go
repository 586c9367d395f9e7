package admin

import (
	"errors"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// The restore command repeats a page while the cluster is overloaded, which cannot help against a purge horizon.
func TestARestoreBelowTheHorizonIsNotRetried(t *testing.T) {
	table := &schema.Table{Keyspace: "ks", Name: "cpu", Series: &schema.Series{}}
	failure := func(err error) *wire.Error {
		refusal, _ := errors.AsType[*wire.Error](restoreFailure(table, err))
		return refusal
	}
	got := failure(&schema.Error{Kind: schema.ErrInvalid, Msg: "Write without USING TIMESTAMP"})
	if got.Code != wire.CodeInvalid || !strings.Contains(got.Error(), "--as") || strings.Contains(got.Error(), "USING") {
		t.Errorf("below the horizon: %v", got)
	}
	if got := failure(errors.New("a replica is down")); got.Code != wire.CodeOverloaded {
		t.Errorf("with a replica down: %v", got)
	}
}
