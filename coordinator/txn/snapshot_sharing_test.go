package txn

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Requests arrive every millisecond, and a snapshot takes 25. Every third attempt fails, and some requests give up.
func TestSharedSnapshotsBeginAfterTheirRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const requests = 200
		var g sharing
		var mu sync.Mutex
		var running sync.WaitGroup
		attempts, uses := 0, map[*Snapshot]int{}
		for i := range requests {
			time.Sleep(time.Millisecond)
			running.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Duration(1+i%7*100)*time.Millisecond)
				defer cancel()
				asked, failed := time.Now(), false
				s, err := g.take(ctx, "", func() (*Snapshot, error) {
					defer time.Sleep(25 * time.Millisecond)
					mu.Lock()
					defer mu.Unlock()
					if attempts++; attempts%3 == 0 {
						failed = true
						return nil, errors.New("canceled")
					}
					return &Snapshot{taken: time.Now(), users: 1}, nil
				})
				mu.Lock()
				defer mu.Unlock()
				switch {
				case err != nil && !failed && ctx.Err() == nil:
					t.Errorf("request %d gets another's error: %v", i, err)
				case err == nil && s.taken.Before(asked):
					t.Errorf("request %d gets a snapshot that had begun before it", i)
				case err == nil:
					uses[s]++
				}
			})
		}
		running.Wait()
		for s, count := range uses {
			if s.users != count {
				t.Errorf("a snapshot counts %d users, and has %d", s.users, count)
			}
		}
		if attempts > requests/4 || len(g.newest) > 0 {
			t.Errorf("%d requests make %d attempts, and leave %d behind", requests, attempts, len(g.newest))
		}
	})
}
