package workers

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestWavesFollowWaits(t *testing.T) {
	for _, c := range []struct {
		name        string
		cold, bytes int // the first cold keys wait
		want        []int
	}{
		{"cached", 0, 100, nil},
		{"cold", 40, 100, []int{16, 16, 7}},
		{"one miss", 1, 100, []int{16}},
		{"large rows", 5, WaveBytes/4 - 1, []int{4, 4}},
		{"huge rows", 40, WaveBytes, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			var cached [40]bool
			read := func(i int) int {
				if i < c.cold && !cached[i] {
					time.Sleep(time.Second)
				}
				cached[i] = true
				return c.bytes
			}
			var overlap Overlap
			var waves []int
			for i := range cached {
				if n := overlap.Next(len(cached) - i); n > 0 {
					waves = append(waves, n)
					overlap.Go(n, func(k int) int { return read(i + k) })
				}
				overlap.Count(read(i))
			}
			if !slices.Equal(waves, c.want) {
				t.Errorf("%s: waves of %v, want %v", c.name, waves, c.want)
			}
		})
	}
}

func TestPanicOfAWaveReachesItsCaller(t *testing.T) {
	defer func() {
		if p := recover(); p != 0 || overlapped.Load() != 0 {
			t.Errorf("recovered %v, with %d reads left", p, overlapped.Load())
		}
	}()
	new(Overlap).Go(3, func(k int) int { panic(k) })
}
