package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestOnlyTheFirstStartOutwaitsLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 1, 1).nodes[0].replica
		if err := r.Store.PutSystem(storeapi.Pair{Key: "leases", Value: []byte{1}}); err != nil {
			t.Fatal(err)
		}
		for _, want := range []time.Duration{250 * time.Millisecond, 0} {
			begun := time.Now()
			err := r.OutwaitLeases()
			if took := time.Since(begun); err != nil || took != want {
				t.Errorf("the start waits for %v, want %v; error %v", took, want, err)
			}
		}
	})
}
