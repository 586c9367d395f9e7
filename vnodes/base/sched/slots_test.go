package sched

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// fill queues jobs, and returns how many of them begin.
func fill(s *Slots[Tag], tag Tag, jobs, connections int) (begun int) {
	for i := range jobs {
		own := tag
		own.Client += uint64(i % connections)
		s.Push(own, tag)
	}
	for job, slot := s.Take(); slot != nil; job, slot = s.Take() {
		if job == tag {
			begun++
		}
	}
	return begun
}

func TestNoClientTakesAllSlots(t *testing.T) {
	s := &Slots[Tag]{Limit: 16}
	for _, step := range []struct {
		what              string
		tag               Tag
		connections, want int
	}{
		{"a lone client", Tag{Class: Bulk}, 1, 16},
		{"another connection", Tag{Class: Bulk, Client: 1}, 1, 1},
		{"a thousand more", Tag{Class: Bulk, Client: 2}, 1000, 3},
		{"another role", Tag{Class: Bulk, Owner: "b"}, 1, 6},
		{"another class", Tag{}, 1, 16},
		{"votes", Tag{Class: Control}, 1, 16},
	} {
		if got := fill(s, step.tag, 1000, step.connections); got != step.want {
			t.Errorf("%s: %d jobs began, want %d", step.what, got, step.want)
		}
	}
	own, all := s.Queued(Tag{})
	if other, _ := s.Queued(Tag{Owner: "b"}); Fits(own, all, 900) || !Fits(other, all, 900) {
		t.Error("a full queue must refuse the role that filled it, and no other")
	}
}

func TestEveryJobRunsOnceAndInItsClientsOrder(t *testing.T) {
	type job struct {
		tag    Tag
		number int
	}
	random := rand.New(rand.NewPCG(1, 2))
	s := &Slots[job]{Limit: 4}
	pushed, taken := map[Tag]int{}, map[Tag]int{}
	var running []*Slot[job]
	for i := 0; i < 100_000 || s.Len() > 0; i++ {
		if i < 100_000 && random.IntN(2) == 0 {
			tag := Tag{Class: Class(random.IntN(2)), Owner: "abc"[random.IntN(3):], Client: uint64(i/50 + random.IntN(2))}
			s.Push(tag, job{tag, pushed[tag]})
			pushed[tag]++
		} else if len(running) > 0 {
			at := random.IntN(len(running))
			s.Release(running[at])
			running = slices.Delete(running, at, at+1)
		}
		for j, slot := s.Take(); slot != nil; j, slot = s.Take() {
			if j.number != taken[j.tag] {
				t.Fatalf("got %+v after %d jobs of its client", j, taken[j.tag])
			}
			taken[j.tag]++
			running = append(running, slot)
		}
		if len(running) > 2*2*s.Limit || s.Len() > 0 && len(running) < s.Limit || len(s.clients) > 2*maxIdleClients {
			t.Fatalf("%d jobs run and %d wait, of %d clients", len(running), s.Len(), len(s.clients))
		}
	}
}
