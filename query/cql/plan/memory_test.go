package plan

import (
	"context"
	"errors"
	"testing"
)

func TestLargeChargesFailOnceTheClientIsGone(t *testing.T) {
	ctx, hangUp := context.WithCancel(t.Context())
	env := Env{Context: ctx}
	if err := env.Charge(largeCharge); err != nil {
		t.Fatal(err)
	}
	hangUp()
	if err := env.Charge(largeCharge); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
