package backup

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/node/backup/destination"
)

func TestCommandsTakeTurnsAfterOneWasKilled(t *testing.T) {
	s := destination.Folder(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		killed := time.Now()
		_, _, err := (&claim{Turn: killed}).announce(t.Context(), s)
		must(t, err)
		var running atomic.Int32
		var commands sync.WaitGroup
		for range 3 {
			commands.Go(func() {
				end, err := awaitTurn(t.Context(), s)
				if err != nil {
					t.Error(err)
					return
				}
				if running.Add(1) > 1 || time.Since(killed) < turnLasts {
					t.Error("two commands have a turn")
				}
				time.Sleep(2 * turnLasts)
				running.Add(-1)
				end()
			})
		}
		commands.Wait()
		if took := time.Since(killed); took > 8*turnLasts {
			t.Errorf("the turns took %v", took)
		}
	})
}
