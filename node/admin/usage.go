package admin

import (
	"cmp"
	"net/http"
	"runtime"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/vnodes/base/sched"
)

// usageSample is how long /v1/usage measures.
const usageSample = time.Second

// usage is for superusers, because it names roles.
func (a *API) usage(r *http.Request) (api.Usage, error) {
	scheduler := a.Jobs.Scheduler()
	before, start := scheduler.Usage(), time.Now()
	if err := clock.Sleep(r.Context(), usageSample); err != nil {
		return api.Usage{}, err
	}
	return usageBetween(before, scheduler.Usage(), time.Since(start).Seconds()), nil
}

func usageBetween(before, after []sched.Usage, seconds float64) api.Usage {
	earlier := map[sched.Tag]sched.Usage{}
	for _, u := range before {
		earlier[sched.Tag{Class: u.Class, Owner: u.Owner}] = u
	}
	all := api.Usage{Seconds: seconds, Cores: runtime.GOMAXPROCS(0), Classes: []api.WorkUsage{}, Owners: []api.WorkUsage{}}
	for i, u := range after { // sorted by class
		if i == 0 || after[i-1].Class != u.Class {
			all.Classes = append(all.Classes, api.WorkUsage{Class: u.Class.String()})
		}
		old := earlier[sched.Tag{Class: u.Class, Owner: u.Owner}]
		own := api.WorkUsage{Class: u.Class.String(), Owner: u.Owner, Behind: u.Urgency > 0}
		for _, sum := range []*api.WorkUsage{&own, &all.Classes[len(all.Classes)-1]} {
			sum.Cores += (u.CPU - old.CPU).Seconds() / seconds
			sum.Waiting += (u.Waited - old.Waited).Seconds() / seconds
			sum.CPUSeconds += u.CPU.Seconds()
			sum.WaitSeconds += u.Waited.Seconds()
		}
		all.Owners = append(all.Owners, own)
	}
	slices.SortStableFunc(all.Owners, func(a, b api.WorkUsage) int {
		return cmp.Or(cmp.Compare(b.Cores, a.Cores), cmp.Compare(b.CPUSeconds, a.CPUSeconds))
	})
	return all
}
