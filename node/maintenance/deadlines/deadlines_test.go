package deadlines

import (
	"reflect"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/antientropy/purge"
	"github.com/nodedb/nodedb/node/host/doctor"
	"github.com/nodedb/nodedb/vnodes/base/sched"
)

func TestRepairUrgency(t *testing.T) {
	for hours, want := range map[time.Duration]int{-1: 0, 0: 0, 18: 0, 19: 0, 20: 2, 21: 4, 22: 6, 23: 7, 1000: 7} {
		if got := repairUrgency(hours*time.Hour, 24*time.Hour); got != want {
			t.Errorf("after %d of 24 hours: %d, want %d", hours, got, want)
		}
	}
}

func TestPurgeUrgency(t *testing.T) {
	free := func(bytes uint64) Disk { return Disk{Free: bytes, Total: 1000} }
	for _, c := range []struct {
		disk    Disk
		backlog purge.Backlog
		want    int
	}{
		{Disk{}, purge.Backlog{DeadBytes: 1e9}, 0},
		{free(500), purge.Backlog{DeadBytes: 20}, 0},
		{free(500), purge.Backlog{DeadBytes: 100}, 3},
		{free(500), purge.Backlog{DeadBytes: 250}, 7},
		{free(500), purge.Backlog{MuchExpired: true}, 3},
		{free(200), purge.Backlog{}, 0},
		{free(100), purge.Backlog{MuchExpired: true}, 5},
		{free(0), purge.Backlog{}, 7},
		{Disk{Free: 500, Total: 1000, Full: true}, purge.Backlog{}, 7},
	} {
		if got := purgeUrgency(c.disk, c.backlog); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestReservedBlocksMakeNoJobUrgent(t *testing.T) {
	if got := diskUrgency(DiskOf(vfs.DiskUsage{TotalBytes: 250, UsedBytes: 40, AvailBytes: 40}, false)); got != 0 {
		t.Errorf("a disk that df shows as half full has the urgency %d", got)
	}
}

func TestShortageNamesTheCause(t *testing.T) {
	const s = time.Second
	repair := []string{"repair"}
	for name, c := range map[string]struct {
		job      jobSample
		requests int64
		queued   time.Duration
		want     doctor.Shortage
	}{
		"starved":          {job: jobSample{7, 30 * s, 20 * s}, want: doctor.Shortage{Starved: repair}},
		"throttled":        {job: jobSample{7, 20 * s, 30 * s}, want: doctor.Shortage{Throttled: repair}},
		"a node is down":   {job: jobSample{7, s, s}},
		"catching up":      {job: jobSample{4, 50 * s, 0}},
		"long queues":      {requests: 6000, queued: 60 * s, want: doctor.Shortage{Queueing: s / 100}},
		"short queues":     {requests: 60000, queued: 60 * s},
		"one slow request": {requests: 1, queued: s},
	} {
		first := sample{jobs: map[string]jobSample{"repair": {urgency: 7}}}
		last := sample{first.at.Add(time.Minute), map[string]jobSample{"repair": c.job}, c.requests, c.queued}
		if got := shortageOf([]sample{first, last}); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestStarvedRepairIsReportedAfterAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lag atomic.Int64
		s := sched.New(sched.Options{Cores: 1, Yield: func(bool) { time.Sleep(time.Second) }})
		w := &Watcher{
			Scheduler: s, RepairTarget: time.Minute, RepairLag: func() time.Duration { return time.Duration(lag.Load()) },
			Backlog: func() purge.Backlog { return purge.Backlog{} }, Disk: func() Disk { return Disk{} },
		}
		go w.Run(t.Context())
		ctx := s.ForJob(t.Context(), "repair")
		for _, c := range []struct {
			lag, lasts       time.Duration
			urgency, starved int
		}{{0, 90, 0, 0}, {60, 50, 7, 0}, {60, 30, 7, 1}, {0, 10, 0, 0}} {
			lag.Store(int64(c.lag * time.Second))
			for began := time.Now(); time.Since(began) < c.lasts*time.Second; {
				s.Served()
				task := sched.Begin(ctx)
				task.End()
			}
			urgency, got := int(sched.From(ctx).Tag().Urgency), w.Shortage()
			if urgency != c.urgency || s.Urgency(purge.Job) != c.urgency || len(got.Starved) != c.starved {
				t.Errorf("%+v: urgency %d and %+v", c, urgency, got)
			}
		}
	})
}
