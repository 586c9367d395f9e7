package purging_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

// The tests drop tables between these two.
const lowNeighbour, highNeighbour = row.StorageID(20), row.StorageID(100)

// storeOnLastLevel creates the tables of some rows, and compacts the rows together. They are in the order of their keys.
func storeOnLastLevel(t *testing.T, e *storage.Engine, kind core.TableKind, rows ...row.Mutation) {
	t.Helper()
	change := core.TableChange{Tables: map[row.StorageID]core.TableKind{}, Highest: highNeighbour}
	for _, m := range rows {
		change.Tables[m.Storage] = kind
	}
	Check(t, e.ChangeTables(change))
	Apply(t, e, rows...)
	lower, _ := keys.TableSpan(rows[0].Storage)
	_, upper := keys.TableSpan(rows[len(rows)-1].Storage)
	Check(t, e.DB.Compact(t.Context(), lower, upper, false))
}

// separateSystemEntries stores a table with its own codec. The files and compactions of the system entries, which each
// drop writes, end there.
func separateSystemEntries(t *testing.T, e *storage.Engine) {
	t.Helper()
	storeOnLastLevel(t, e, core.Snappy, Insert(1, "k", "c", 1, "v"))
}

// dropAndWait drops a table, and waits until the deletion is flushed.
func dropAndWait(t *testing.T, e *storage.Engine, id row.StorageID) {
	t.Helper()
	Check(t, e.ChangeTables(core.TableChange{Dropped: []row.StorageID{id}, Highest: highNeighbour}))
	<-time.After(2 * core.FlushDelayDeleteRange)
	synctest.Wait()
}

// filesBetweenNeighbours counts the SSTables that begin with a table between the neighbours.
func filesBetweenNeighbours(e *storage.Engine) int {
	return len(slices.DeleteFunc(slices.Concat(Must(e.DB.SSTables())...), func(f pebble.SSTableInfo) bool {
		id := keys.TableOfBound(f.Smallest.UserKey)
		return id <= lowNeighbour || id >= highNeighbour
	}))
}

func TestSmallDroppedTablesLeaveNoFiles(t *testing.T) {
	for name, pinned := range map[string]bool{"alone": false, "beside a snapshot": true} {
		t.Run(name, func(t *testing.T) {
			WithVirtualTime(t, func(t *testing.T, e *storage.Engine) {
				separateSystemEntries(t, e)
				for id := lowNeighbour + 1; id <= lowNeighbour+10; id++ {
					storeOnLastLevel(t, e, core.OnDisk, Insert(id, "k", "c", 1, "v"))
					release := func() error { return nil }
					if pinned {
						release = e.NewPin(nil).Close
					}
					dropAndWait(t, e, id)
					Check(t, release())
				}
				synctest.Wait()
				if n := filesBetweenNeighbours(e); n != 0 {
					t.Errorf("10 dropped tables have left %d files", n)
				}
			})
		})
	}
}

func TestFilesOfDroppedTablesGatherAboveALargeFile(t *testing.T) {
	const survivor = row.StorageID(45)
	WithVirtualTime(t, func(t *testing.T, e *storage.Engine) {
		separateSystemEntries(t, e)
		large := make([]byte, 5*core.BaseFileBytes/2) // worth three files
		_, _ = rand.NewChaCha8([32]byte{}).Read(large)
		block := string(large[:2*core.BlockBytes]) // keeps the large row out of the estimated size of the dropped tables
		storeOnLastLevel(t, e, core.OnDisk, Insert(lowNeighbour, "k", "c", 1, "v"),
			Insert(30, "k", "c", 1, "v"), Insert(40, "k", "c", 1, "v"), Insert(survivor, "k", "c", 1, "v"),
			Insert(50, "k", "c", 1, "v"),
			Insert(highNeighbour, "k", "a", 1, block), Insert(highNeighbour, "k", "b", 1, block),
			Insert(highNeighbour, "k", "c", 1, string(large)))

		var left []int
		for _, id := range []row.StorageID{30, 40, 50} {
			dropAndWait(t, e, id)
			left = append(left, filesBetweenNeighbours(e))
		}
		if !slices.Equal(left, []int{1, 2, 0}) {
			t.Errorf("files after each drop: %v", left)
		}
		if n := Stored(t, e, lowNeighbour) + Stored(t, e, survivor) + Stored(t, e, highNeighbour); n != 5 {
			t.Errorf("the other tables have %d of their 5 rows", n)
		}
	})
}
