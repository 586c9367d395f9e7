package demo

import (
	"context"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestADeletedDayComesBack(t *testing.T) {
	testscale.Require(t, testscale.CI)
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	d := small(ctx, t)
	if _, err := d.askFirst(ctx, "INSERT INTO "+flightsTable+" (origin, day, sched_dep_time, carrier, flight) "+
		"SELECT 'JFK', '2013-07-04'::date, i + 500, 'AA', i + 1 FROM generate_series(1, 300) i"); err != nil {
		t.Fatal(err)
	}
	for _, step := range []func(context.Context) error{d.keepHistory, d.deleteAndUndo} {
		if err := step(ctx); err != nil {
			t.Fatal(err)
		}
	}
}
