package integration

import (
	"bytes"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/query/sql/distributed"
)

// tap sees what a node's queries send, and may change it.
type tap struct {
	rpc.Transport
	see func(c *rpc.Call)
}

func (t tap) Send(c *rpc.Call) {
	t.see(c)
	t.Transport.Send(c)
}

type members = map[string]msgpack.RawMessage

func membersOf(t testing.TB, body []byte) (m members) {
	if err := msgpack.Unmarshal(body, &m); err != nil && len(body) > 0 {
		t.Error(err)
	}
	return m
}

func packed(v any) []byte {
	body, _ := msgpack.Marshal(v) // plain data
	return body
}

// ask waits for the answer to a message.
func ask(over rpc.Transport, like rpc.Call, body []byte) error {
	done := make(chan error, 1)
	over.Send(&rpc.Call{To: like.To, Verb: rpc.VerbSQL, Body: body, Timeout: 5 * time.Second, Done: func(_ []byte, err error) { done <- err }})
	return <-done
}

const allKinds = "SELECT kind, names.name, count(*) FROM t JOIN heads USING (k) JOIN names USING (v) JOIN copies ON copies.v + 0 = t.v GROUP BY 1, 2"

func TestOwnersThatForgetOrKnowNoJoins(t *testing.T) {
	c := shop(t, 1)[0]
	want, _ := c.under(distributed.MoveNone, allKinds)
	r := c.Engine().SQL()
	direct := r.Transport

	var tasks, sentAgain atomic.Int64
	r.Transport = tap{direct, func(call *rpc.Call) { // the owners forget the join before some tasks, which ends those that run
		request := membersOf(t, call.Body)
		id := membersOf(t, membersOf(t, request["Task"])["Join"])["ID"]
		if bytes.Contains(request["Small"], []byte("Rows")) {
			sentAgain.Add(1)
		} else if id != nil && tasks.Add(1) <= 2 {
			_ = ask(direct, *call, packed(members{"Forget": id})) // sentAgain tells whether it has come
		}
	}}
	r.Moves = distributed.MoveAll
	if got := sorted(c.must(allKinds)); !slices.Equal(got, want) || sentAgain.Load() <= 2 {
		t.Errorf("%v after the small inputs went %d times to two owners", got, sentAgain.Load())
	}

	r.Transport = tap{direct, func(call *rpc.Call) { // as a node reads it that has no such member
		request := membersOf(t, call.Body)
		if task := membersOf(t, request["Task"]); task != nil {
			delete(task, "Join")
			request["Task"] = packed(task)
			call.Body = packed(request)
		}
	}}
	if got, plan := c.under(distributed.MoveAll, allKinds); !slices.Equal(got, want) || !strings.Contains(plan, "pages on this node") {
		t.Errorf("%v\n%s", got, plan)
	}
}

// FuzzTask sends a node what may be no task of a join. It has to answer, and not by a panic.
func FuzzTask(f *testing.F) {
	c := shop(f, 1)[0]
	r := c.Engine().SQL()
	direct := r.Transport
	var mu sync.Mutex
	var seeds []rpc.Call
	r.Moves, r.Transport = distributed.MoveAll, tap{direct, func(call *rpc.Call) {
		mu.Lock()
		defer mu.Unlock()
		if bytes.Contains(call.Body, []byte("Own")) {
			seeds = append(seeds, rpc.Call{To: call.To, Body: slices.Clone(call.Body)})
		}
	}}
	if c.must(allKinds); len(seeds) == 0 {
		f.Fatal("no join has moved")
	}
	body := seeds[0].Body
	f.Add(body)
	for at := bytes.Index(body, []byte("Task")); at < len(body); at += 1 + at%2 { // most bytes, one after the other
		changed := slices.Clone(body)
		changed[at] ^= 5
		f.Add(changed)
	}
	id := membersOf(f, membersOf(f, membersOf(f, body)["Task"])["Join"])["ID"]
	f.Fuzz(func(t *testing.T, body []byte) {
		if err := ask(direct, seeds[0], body); err != nil && strings.Contains(err.Error(), "internal error") {
			t.Error(err)
		}
		if err := ask(direct, seeds[0], packed(members{"Forget": id})); err != nil {
			t.Error(err)
		}
	})
}
