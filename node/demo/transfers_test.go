package demo

import (
	"context"
	"testing"
)

func TestTransfersSurviveAKilledNode(t *testing.T) {
	if !*play {
		t.Skip("it runs with -play")
	}
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	if err := small(ctx, t).killDuringTransfers(ctx); err != nil {
		t.Fatal(err)
	}
}
