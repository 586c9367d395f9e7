package admin

import (
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/vnodes/base/sched"
)

func TestUsageHasRatesAndTotals(t *testing.T) {
	const s = time.Second
	got := usageBetween([]sched.Usage{{Class: sched.Bulk, Owner: "repair", CPU: 9 * s, Waited: s}}, []sched.Usage{
		{Class: sched.Bulk, Owner: "ann", CPU: 2 * s},
		{Class: sched.Bulk, Owner: "repair", CPU: 10 * s, Waited: 7 * s}, // a role with the name of a job
		{Class: sched.Maintenance, Owner: "repair", CPU: 4 * s, Urgency: 1},
	}, 2)
	classes := []api.WorkUsage{
		{Class: "bulk", Cores: 1.5, Waiting: 3, CPUSeconds: 12, WaitSeconds: 7},
		{Class: "maintenance", Cores: 2, CPUSeconds: 4},
	}
	owners := []api.WorkUsage{
		{Class: "maintenance", Owner: "repair", Cores: 2, CPUSeconds: 4, Behind: true},
		{Class: "bulk", Owner: "ann", Cores: 1, CPUSeconds: 2},
		{Class: "bulk", Owner: "repair", Cores: 0.5, Waiting: 3, CPUSeconds: 10, WaitSeconds: 7},
	}
	if !slices.Equal(got.Classes, classes) || !slices.Equal(got.Owners, owners) {
		t.Errorf("got %+v", got)
	}
}
