package replica

import (
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestScansLeaveReadersToOthers(t *testing.T) {
	for _, rowBytes := range []int{0, 2 << 20} {
		synctest.Test(t, func(t *testing.T) {
			p := newReaders(func(j *readJob) { j.turn() }, &Options{
				Readers: 4, Queue: 100, LargeReadBytes: 1 << 40, LargestRow: func(*storeapi.ReadSpec) int { return rowBytes },
			})
			defer p.close()
			end := make(chan struct{})
			defer close(end)
			for p.push(readJob{tag: sched.Tag{Class: sched.Bulk}, spec: &storeapi.ReadSpec{}, turn: func() { <-end }}) == nil {
				synctest.Wait()
			}
			for _, tag := range []sched.Tag{{}, votes, {Class: sched.Bulk, Owner: "another role"}} {
				ran := false
				err := p.push(readJob{tag: tag, spec: &storeapi.ReadSpec{}, turn: func() { ran = true }})
				if synctest.Wait(); !ran {
					t.Errorf("rows of %d bytes: %+v did not run: %v", rowBytes, tag, err)
				}
			}
		})
	}
}
