package changes

import (
	"errors"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/coordinator/outbox"
	"github.com/nodedb/nodedb/vnodes/row"
)

func roundTrip[T any](in T) bool {
	var out T
	body, err := msgpack.Marshal(&in)
	return err == nil && msgpack.Unmarshal(body, &out) == nil && reflect.DeepEqual(in, out)
}

func TestMessagesAreReadBack(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 5))
	number := func() int64 { return int64(r.Uint64()) >> r.IntN(64) } // of any width and sign
	for range 200 {
		ask := request{
			Step: step(number()), Stream: outbox.Stream{Log: row.StorageID(number()), Index: int(number())},
			Epoch: uint64(number()), Ring: uint64(number()), Clock: number(), Bound: number(), Bytes: number(),
			Watermark: randomPosition(r).ID, IDs: randomPosition(r).ID.Append(nil),
		}
		answer := reply{
			Epoch: uint64(number()), Floor: number(), Clock: number(), Oldest: number(), Largest: int(number()),
			SeenRounds: number() < 0, Old: outboxPage(1, 2), New: outbox.Page{Cut: number() < 0, Later: number() < 0},
		}
		if !roundTrip(ask) || !roundTrip(answer) {
			t.Fatalf("%+v or %+v was changed", ask, answer)
		}
	}
}

// Nodes of other releases read these names and numbers.
func TestMessagesKeepTheirWireNames(t *testing.T) {
	for want, message := range map[string]any{
		"Bound Bytes Clock Epoch IDs Ring Step Stream Watermark": &request{},
		"Clock Epoch Floor Largest New Old Oldest SeenRounds":    &reply{},
		"Cut Later Mutations": &outbox.Page{},
		"Index Log":           &outbox.Stream{},
		"Node Seq Time":       &row.ChangeID{},
	} {
		var fields map[string]any
		body, err := msgpack.Marshal(message)
		if err == nil {
			err = msgpack.Unmarshal(body, &fields)
		}
		if got := strings.Join(slices.Sorted(maps.Keys(fields)), " "); err != nil || got != want {
			t.Errorf("%T has the fields %q, %v, want %q", message, got, err, want)
		}
	}
	steps := []step{stepWake, stepClose, stepRead, stepDelete, stepCopy, stepClock}
	if !slices.Equal(steps, []step{1, 2, 3, 4, 5, 6}) {
		t.Errorf("the steps have the numbers %v", steps)
	}
}

// outboxPage returns a page with an entry for each time.
func outboxPage(times ...int64) (page outbox.Page) {
	for _, time := range times {
		page.Mutations = append(page.Mutations, changeAt(time, 1, 1).Mutation)
	}
	return page
}

func TestRepliesNeedAscendingEntries(t *testing.T) {
	if err := (&reply{Old: outboxPage(1, 2), New: outboxPage(3)}).check(); err != nil {
		t.Error(err)
	}
	for name, r := range map[string]*reply{
		"descending":    {New: outboxPage(2, 1)},
		"in both pages": {Old: outboxPage(1, 2), New: outboxPage(2)},
		"cut off":       {New: outbox.Page{Mutations: [][]byte{outboxPage(1).Mutations[0][:loggedMutationFixed-1]}}},
	} {
		if err := r.check(); !errors.Is(err, row.ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
