package sched

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// saturated returns a scheduler whose only core is busy until the channel is closed.
func saturated() (*Scheduler, chan struct{}) {
	free := make(chan struct{})
	s := New(Options{Cores: 1, Yield: func(bool) { <-free }})
	time.Sleep(time.Minute)
	return s, free
}

// start runs f, and returns a function that reports whether f has returned.
func start(f func()) (ended func() bool) {
	done := make(chan struct{}, 1)
	go func() { f(); done <- struct{}{} }()
	return func() bool { synctest.Wait(); return len(done) > 0 }
}

func TestRequestBecomesBulkWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, free := saturated()
		task := Begin(s.ForClient(t.Context(), "reports", "127.0.0.1:1"))
		task.Wait(func() { time.Sleep(time.Hour) })
		task.Checkpoint() // a pause is no work
		time.Sleep(firstSlice)
		ended := start(task.Checkpoint)
		if ended() {
			t.Fatal("a request ran on after its first slice")
		}
		time.Sleep(time.Second)
		if close(free); !ended() {
			t.Fatal("the task waits although the core is free")
		}
		time.Sleep(time.Millisecond)
		task.End()
		want := []Usage{{Class: Bulk, Owner: "reports", CPU: firstSlice + time.Millisecond, Waited: time.Second}}
		if got := s.Usage(); !slices.Equal(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}

func TestWhoWaitsOnASaturatedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, free := saturated()
		client := func(role, address string) context.Context { return s.ForClient(t.Context(), role, address) }
		for port := range 10 * probeEvery {
			Admit(client("a", fmt.Sprint("127.0.0.1:", port)), 1) // a lone role and host never waits
		}
		vote := Begin(AsControl(s.ForJob(t.Context(), "job")))
		time.Sleep(time.Second)
		vote.Checkpoint()

		rival := start(func() { Admit(client("b", "127.0.0.1:1"), probeEvery) })
		if rival() {
			t.Fatal("a second role was not queued")
		}
		ctx, cancel := context.WithCancel(client("a", "127.0.0.1:1"))
		first := start(func() { Admit(ctx, 1) })
		if first() {
			t.Fatal("a request passed the queue")
		}
		if cancel(); !first() {
			t.Fatal("a cancelled request still waits")
		}
		job := start(func() { Begin(s.ForJob(t.Context(), "job")); Begin(s.ForJob(t.Context(), "job")) })
		if close(free); !rival() || !job() || s.shortWaiting.Load() != 0 {
			t.Fatal("work waits although the core is free, perhaps for a task that never ended")
		}
	})
}

func TestRequestsDivideTheTimeOutsideSlices(t *testing.T) {
	var cpu time.Duration
	s := New(Options{CPUTime: func() time.Duration { return cpu }})
	s.Count(Tag{Owner: "a"}, 100)
	s.Count(Tag{Owner: "b"}, 300)
	cpu = 4 * time.Millisecond
	want := []Usage{{Owner: "a", CPU: time.Millisecond}, {Owner: "b", CPU: 3 * time.Millisecond}}
	if got := s.Usage(); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	for i := range 2 * MaxRoles {
		s.Count(Tag{Owner: fmt.Sprint(i)}, 1)
	}
	if got := s.Usage(); len(got) != MaxRoles+1 || got[0].Owner != OtherRoles {
		t.Errorf("%d roles are listed, first %+v", len(got), got[0])
	}
}

func TestUsageIsNoMoreThanTheProcessHasUsed(t *testing.T) {
	process := time.Second
	s := New(Options{CPUTime: func() time.Duration { return process }})
	repair, scrub := From(s.ForJob(t.Context(), "repair")), From(s.ForJob(t.Context(), "scrub"))
	for _, step := range []struct{ process, repair, scrub time.Duration }{
		{time.Second, 300, 100}, // the charges fit
		{200, 450, 150},         // the threads had a core for half of the time
	} {
		repair.Charge(300, 0)
		scrub.Charge(100, 0)
		process += step.process
		if got := s.Usage(); len(got) != 2 || got[0].CPU != step.repair || got[1].CPU != step.scrub {
			t.Errorf("got %+v, want %+v", got, step)
		}
	}
}
