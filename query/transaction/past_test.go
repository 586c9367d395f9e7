package transaction

import (
	"errors"
	"testing"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

var errPurged = errors.New("the timestamp is below the purge horizon")

// purged is a cluster that refuses all old timestamps.
type purged struct{ exec.Cluster }

func (purged) AdmitPast(*schema.Table, vnodes.Token, int64, bool) error { return errPurged }

func TestPurgeHorizonAppliesOnlyToDirectWrites(t *testing.T) {
	v := &Overlay{Cluster: purged{}}
	if err := v.AdmitPast(nil, 0, 1, false); err != nil {
		t.Errorf("a buffered write was refused: %v", err)
	}
	v.direct.Store(true)
	if err := v.AdmitPast(nil, 0, 1, false); !errors.Is(err, errPurged) {
		t.Errorf("a direct write got %v, want %v", err, errPurged)
	}
}
