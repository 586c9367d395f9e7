package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func newID() string { return time.Now().UTC().Format(idLayout) }

// fakeBackup stores a backup of one node that has the named files.
func fakeBackup(ctx context.Context, s destination.Store, id string, files ...string) error {
	earlier, err := loadAll(ctx, s)
	if err != nil {
		return err
	}
	state := &metalog.State{Catalog: schema.Empty()}
	m := &manifest{Version: Version, ID: id, State: state.Append(nil), Nodes: []part{{HostID: "host"}}}
	p := &m.Nodes[0]
	for _, name := range files {
		p.Files = append(p.Files, object{File: snapshot.File{Name: name, Bytes: 1}, Backup: id})
	}
	return m.write(ctx, s, earlier, func() error {
		for i := range p.Files {
			if o := &p.Files[i]; o.SHA256 == "" {
				o.SHA256 = "stored"
				if err := s.Put(ctx, p.nameOf(o), strings.NewReader("x"), 1); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

var errCrashed = errors.New("the command was killed")

// slowStore is one command's view of a store: each operation waits for a random time first, and after some the command dies.
type slowStore struct {
	destination.Store
	random *rand.Rand
	left   int // operations
}

func (s *slowStore) step() error {
	time.Sleep(time.Duration(1+s.random.Int64N(1e6)) << (3 * s.random.IntN(4)))
	if s.left--; s.left < 0 {
		return errCrashed
	}
	return nil
}

func (s *slowStore) Put(ctx context.Context, name string, from io.Reader, size int64) error {
	if err := s.step(); err != nil {
		return err
	}
	return s.Store.Put(ctx, name, from, size)
}

func (s *slowStore) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	if err := s.step(); err != nil {
		return nil, err
	}
	return s.Store.Get(ctx, name)
}

func (s *slowStore) List(ctx context.Context, folder string) (map[string]int64, error) {
	if err := s.step(); err != nil {
		return nil, err
	}
	return s.Store.List(ctx, folder)
}

func (s *slowStore) Remove(ctx context.Context, name string) error {
	if err := s.step(); err != nil {
		return err
	}
	return s.Store.Remove(ctx, name)
}

// Backups with --keep 1 overlap in random ways, and some are killed. None of the others fails, every listed backup is whole
// whenever a command ends, and what the killed ones left is gone once it has expired.
func TestOverlappingBackupsStayWhole(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var s destination.Store = destination.Folder(t.TempDir())
				if seed%10 != 0 { // a folder is slow: it syncs
					_, s = newMockS3(t)
				}
				must(t, fakeBackup(t.Context(), s, newID(), "a", "b", "c"))
				var commands sync.WaitGroup
				for i := range uint64(4) {
					random := rand.New(rand.NewPCG(seed, i))
					time.Sleep(time.Duration(1+random.IntN(1500)) * time.Millisecond)
					commands.Go(func() { overlap(t, s, random) })
				}
				commands.Wait()

				time.Sleep(longest + time.Minute)
				id := newID()
				must(t, fakeBackup(t.Context(), s, id, "a"))
				must(t, prune(t.Context(), s, 1, id))
				for folder, want := range map[string]int{"backups": 1, "files": 1, "claims": 0} {
					if left, err := s.List(t.Context(), folder); err != nil || len(left) != want {
						t.Errorf("left in %s: %v, %v", folder, left, err)
					}
				}
			})
		})
	}
}

func overlap(t *testing.T, s destination.Store, random *rand.Rand) {
	id, slow := newID(), &slowStore{s, random, random.IntN(100)}
	files := slices.DeleteFunc([]string{"a", "b", "c"}, func(string) bool { return random.IntN(2) == 0 })
	err := fakeBackup(t.Context(), slow, id, files...)
	if err == nil {
		err = prune(t.Context(), slow, 1, id)
	}
	if err != nil && !errors.Is(err, errCrashed) {
		t.Error(err)
	}
	all, err := loadAll(t.Context(), s)
	for _, m := range all {
		err = errors.Join(err, m.complete(t.Context(), s))
	}
	if err != nil {
		t.Error(err)
	}
}

func TestKeepSparesTheBackupJustTaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, slow := destination.Folder(t.TempDir()), newID()
		time.Sleep(time.Second)
		must(t, fakeBackup(t.Context(), s, newID(), "a"))
		must(t, fakeBackup(t.Context(), s, slow, "b"))
		must(t, prune(t.Context(), s, 1, slow))
		m, err := load(t.Context(), s, slow)
		must(t, err)
		must(t, m.complete(t.Context(), s))
	})
}
