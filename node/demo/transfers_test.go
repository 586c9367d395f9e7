package demo

import (
	"context"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestTransfersSurviveAKilledNode(t *testing.T) {
	testscale.Require(t, testscale.CI)
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	if err := small(ctx, t).killDuringTransfers(ctx); err != nil {
		t.Fatal(err)
	}
}
