package acceptor

import (
	"context"
	"testing"
	"testing/synctest"
)

func TestTurnsWithOneIDAllEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &turnQueues{}
		l.mu.in = map[turnID]func(){}
		ctx, cancel := context.WithTimeout(context.Background(), 4*maxTurn)
		defer cancel()
		for _, partition := range []string{"a", "b", "a", "b"} {
			leave, _, err := l.Enter(ctx, partition, 0)
			if err != nil {
				t.Fatalf("no turn at %s: %v", partition, err)
			}
			l.begin(turnID{id: 1}, leave, 0)
		}
	})
}
