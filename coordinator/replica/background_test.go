package replica

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
)

func TestBackgroundWritesWaitForTheSchedulerAndRequestsDoNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		coreFree := make(chan struct{})
		s := sched.New(sched.Options{Cores: 1, Yield: func(bool) { <-coreFree }})
		s.Served()
		w := newWriter(&memStore{}, nil, s)
		defer w.close()
		var written, refused atomic.Int32
		m := &message.WriteMessage{Tag: sched.Tag{Class: sched.Maintenance, Owner: "replay"}}
		q := queued{ms: []row.Mutation{mutation("k", 1, "a", 10)}, m: m, done: func(err error) {
			if re, ok := errors.AsType[*rpc.RemoteError](err); ok && re.Code == rpc.CodeOverloaded {
				refused.Add(1)
			} else if err == nil {
				written.Add(1)
			}
		}}
		for range 1 + maxQueuedBackground + 4 {
			w.addBackground(q)
			synctest.Wait()
		}
		w.add(q)
		time.Sleep(time.Second)
		if written.Load() != 1 || refused.Load() != 4 {
			t.Errorf("%d written and %d refused, want the request and 4", written.Load(), refused.Load())
		}
		close(coreFree)
		synctest.Wait()
		if written.Load() != 2+maxQueuedBackground {
			t.Errorf("%d written, want all but the refused", written.Load())
		}
		if u := s.Usage(); len(u) != 1 || u[0].Owner != "replay" || u[0].Waited != time.Second {
			t.Errorf("the usage is %+v, want a second's wait of the sender's job", u)
		}
	})
}

// A write whose answer is lost is a timeout to its client, and done.
func TestFaultBeforeAnswer(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		disable, err := fault.Enable("coordinator/before-answer", func() error { return errors.New("lost") })
		if err != nil {
			t.Fatal(err)
		}
		err = c.nodes[0].write(consistency.Quorum, mutation("k", 1, "a", 10))
		disable()
		if timeout := (*coordinator.Timeout)(nil); !errors.As(err, &timeout) {
			t.Errorf("the write gave %v, want a timeout", err)
		}
		if got, err := c.nodes[1].read(consistency.Quorum, "k"); err != nil || len(got) != 1 {
			t.Errorf("read %q, %v", got, err)
		}
	})
}
