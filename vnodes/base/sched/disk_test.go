package sched

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// diskRig runs long work against a model of a disk, in virtual time. Each flow alone moves 250 MiB/s.
type diskRig struct {
	s     *Scheduler
	moved []atomic.Int64
	total atomic.Int64
}

func withDisk(t *testing.T, tags []Tag, test func(*testing.T, *diskRig)) {
	synctest.Test(t, func(t *testing.T) {
		shares := map[string]int{"low": 100, "high": 400}
		r := &diskRig{moved: make([]atomic.Int64, len(tags))}
		r.s = New(Options{Level: func(role string) Level { return Level{Shares: shares[role]} }})
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		for i, tag := range tags {
			running.Go(func() {
				for flow := From(r.s.With(ctx, tag)); ctx.Err() == nil; time.Sleep(time.Millisecond) {
					flow.Disk(ctx, 256<<10)
					r.moved[i].Add(256 << 10)
					r.total.Add(256 << 10)
				}
			})
		}
		test(t, r)
	})
}

// run makes requests for 30 s, whose latency depends on the MiB/s of long work. It returns each flow's MiB/s in the
// last 20 s.
func (r *diskRig) run(perSecond int, report func(time.Duration), latency func(rate int64) time.Duration) (rates []float64) {
	for tenth := range 300 {
		for i := 0; tenth == 100 && i < len(r.moved); i++ {
			r.moved[i].Store(0)
		}
		took := latency(10 * r.total.Swap(0) >> 20)
		for range perSecond / 10 {
			report(took)
			time.Sleep(time.Second / time.Duration(perSecond))
		}
	}
	for i := range r.moved {
		rates = append(rates, float64(r.moved[i].Load()>>20)/20)
	}
	return rates
}

func (r *diskRig) write(took time.Duration) {
	r.s.AwaitsSync()
	r.s.Synced(took)
}

func (r *diskRig) read(took time.Duration) {
	From(r.s.With(context.Background(), Tag{})).SampledRead(took, 1)
}

// slowAbove is a disk whose latency rises tenfold above some MiB/s.
func slowAbove(knee int64, usual time.Duration) func(int64) time.Duration {
	return func(rate int64) time.Duration {
		if rate > knee {
			return 10 * usual
		}
		return usual
	}
}

func wantBetween(t *testing.T, what string, got, least, most float64) {
	t.Helper()
	if got < least || got > most {
		t.Errorf("%s: %.1f, want %v to %v", what, got, least, most)
	}
}

var diskJob = Tag{Class: Maintenance, Owner: "repair"}

func TestDiskRateFollowsLatency(t *testing.T) {
	withDisk(t, []Tag{diskJob}, func(t *testing.T, r *diskRig) {
		const usual = 300 * time.Microsecond
		weak := slowAbove(60, usual)
		wantBetween(t, "beside many writes", r.run(500, r.write, weak)[0], 30, 60)
		if u := r.s.Usage(); len(u) != 1 || u[0].Waited < 20*time.Second {
			t.Errorf("the usage %+v does not show the waits", u)
		}
		wantBetween(t, "beside 30 writes a second", r.run(30, r.write, weak)[0], 249, 251)
		wantBetween(t, "beside syncs without requests", r.run(500, r.s.Synced, weak)[0], 249, 251)
		wantBetween(t, "beside many reads", r.run(500, r.read, weak)[0], 30, 60)
		wantBetween(t, "on a strong disk", r.run(500, r.write, slowAbove(1000, usual))[0], 249, 251)
		wantBetween(t, "the limit there", r.s.diskLimit(), 0, 0)
		wantBetween(t, "on a disk that became slow at any rate", r.run(500, r.write, slowAbove(-1, usual))[0], 240, 251)
	})
}

func TestDiskIsDividedByWeights(t *testing.T) {
	low, high := Tag{Class: Bulk, Owner: "low"}, Tag{Class: Bulk, Owner: "high"}
	withDisk(t, []Tag{low, low, high, diskJob}, func(t *testing.T, r *diskRig) {
		rates := r.run(500, r.write, slowAbove(60, time.Millisecond))
		wantBetween(t, "high to low", rates[2]/(rates[0]+rates[1]), 3.8, 4.2)
		wantBetween(t, "clients to the job", (rates[0]+rates[1]+rates[2])/rates[3], 7.5, 8.5)
		r.s.SetUrgency(diskJob.Owner, MaxUrgency)
		rates = r.run(500, r.write, slowAbove(60, time.Millisecond))
		wantBetween(t, "clients to the urgent job", (rates[0]+rates[1]+rates[2])/rates[3], 0.9, 1.1)
	})
}

func TestDiskHasAFloor(t *testing.T) {
	withDisk(t, []Tag{diskJob}, func(t *testing.T, r *diskRig) {
		wantBetween(t, "MiB/s", r.run(500, r.write, slowAbove(10, time.Millisecond))[0], 8, 11)
		r.s.SetUrgency(diskJob.Owner, 3)
		wantBetween(t, "urgent MiB/s", r.run(500, r.write, slowAbove(10, time.Millisecond))[0], 32, 251)
	})
}

func TestDiskWaitsAreBounded(t *testing.T) {
	tags := make([]Tag, 200)
	withDisk(t, tags, func(t *testing.T, r *diskRig) {
		r.s.disk.Lock()
		r.s.disk.rate = minDiskRate
		r.s.disk.Unlock()
		for range 1000 {
			r.write(time.Second)
			time.Sleep(5 * time.Millisecond)
		}
		for i := range r.moved {
			wantBetween(t, "pieces in 5 s", float64(r.moved[i].Load()>>18), 4, 8)
		}
	})
}

func TestRareSlowSyncsDoNotLimitTheDisk(t *testing.T) {
	withDisk(t, []Tag{diskJob}, func(t *testing.T, r *diskRig) {
		syncs := 0
		write := func(took time.Duration) {
			if syncs++; syncs%300 == 0 {
				took = 20 * time.Millisecond
			}
			r.write(took)
		}
		wantBetween(t, "MiB/s", r.run(500, write, slowAbove(1000, 300*time.Microsecond))[0], 249, 251)
	})
}
