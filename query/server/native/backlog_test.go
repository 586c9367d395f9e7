package native

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/query/wire"
)

// queueing is a pool whose worker is the test: it ends five requests a millisecond.
type queueing struct {
	*pool
	served, late, refused map[*conn]int
	longest               time.Duration
}

func newQueueing() *queueing {
	o := Options{QueueTimeout: 400 * time.Millisecond}.withDefaults()
	o.MaxWorkers = 0
	q := &queueing{pool: newPool(o)}
	q.mu.ready.Limit = 1 // the test is the only worker
	q.reset()
	return q
}

func (q *queueing) reset() {
	q.served, q.late, q.refused, q.longest = map[*conn]int{}, map[*conn]int{}, map[*conn]int{}, 0
}

func (q *queueing) offer(c *conn, n int) {
	burst := make([]*request, n)
	for i := range burst {
		burst[i] = newRequest(c, wire.Header{}, nil)
	}
	admitted, _ := q.admit(c, burst)
	for _, r := range q.submit(c, admitted) {
		q.refused[c]++
		q.done(r)
	}
}

func (q *queueing) millisecond() {
	<-time.After(time.Millisecond)
	for ended := 0; ended < 5; {
		r := q.pop()
		if r == nil {
			return
		}
		if r.late {
			q.late[r.conn]++
		} else {
			ended, q.served[r.conn], q.longest = ended+1, q.served[r.conn]+1, max(q.longest, time.Since(r.arrived))
		}
		q.done(r)
	}
}

func TestAStandingQueueRefusesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, conns := newQueueing(), make([]*conn, 11)
		for i := range conns {
			conns[i] = &conn{writer: wire.NewWriter(nil, wire.WriterOptions{})}
		}
		modest := conns[10]
		for ms := range 3000 {
			if ms == 2000 {
				q.reset()
			}
			if q.offer(conns[ms%10], 50); ms%10 == 0 {
				q.offer(modest, 1)
			}
			q.millisecond()
		}
		served := 0
		for _, n := range q.served {
			served += n
		}
		if served != 5000 || len(q.late) > 0 || q.longest > 250*time.Millisecond || q.served[modest] < 99 || q.refused[modest] > 0 {
			t.Errorf("ten times the load: %d served, the last after %v; %d connections had late ones; of the modest one %d served, %d refused", served, q.longest, len(q.late), q.served[modest], q.refused[modest])
		}
		for range 500 {
			q.millisecond()
		}
		q.reset()
		q.offer(modest, 1900)
		for range 500 {
			q.millisecond()
		}
		if q.served[modest] != 1900 {
			t.Errorf("of a burst afterwards, which ends in time: %d served", q.served[modest])
		}
	})
}
