package sim

import (
	"crypto/sha512"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/harness/damage"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/colcodec"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	coldRows = 200
	// healedIn is ample for a node to restart and replace itself.
	healedIn = 20 * time.Second
)

// startZstd creates the channels of colcodec's shared encoder and decoder. Those of one bubble can't be used in the next.
func startZstd() {
	w := colcodec.NewWriter([]bool{false}, colcodec.Zstd)
	w.Texts([]string{strings.Repeat("compressible", 100)})
	colcodec.NewReader(w.Bytes()).Texts()
}

func (s story) succeed(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// reconfigure restarts all nodes with other settings. That also writes their rows to SSTables, and empties their caches.
func (s story) reconfigure(change func(*config.Config)) {
	s.configure = func(_ *machine, c *config.Config) { change(c) }
	for _, m := range s.machines {
		s.succeed(m.off())
	}
	s.allOn()
}

// withoutRepair leaves the healing as the only way for rows to come back.
func withoutRepair(c *config.Config) {
	c.AntiEntropyGrace, c.AntiEntropyTarget = config.Duration(1000*time.Hour), config.Duration(10_000*time.Hour)
}

// fillCold writes rows that fill a dozen blocks.
func (s story) fillCold() {
	s.must(consistency.All, "CREATE TABLE check.cold (p int PRIMARY KEY, v blob, n int) WITH gc_grace_seconds = 1")
	for first := 0; first < coldRows; first += 20 {
		var batch strings.Builder
		for p := first; p < first+20; p++ {
			fmt.Fprintf(&batch, "INSERT INTO check.cold (p, v) VALUES (%d, 0x", p)
			for part := range 8 {
				fmt.Fprintf(&batch, "%x", sha512.Sum512(fmt.Append(nil, p, part)))
			}
			batch.WriteString("); ")
		}
		s.must(consistency.All, "BEGIN UNLOGGED BATCH "+batch.String()+"APPLY BATCH")
	}
}

func (m *machine) files(kind damage.Kind) []damage.File {
	files, _ := damage.List(m.disk.mu.mem, "/data") // a running node may delete files meanwhile
	return slices.DeleteFunc(files, func(f damage.File) bool { return f.Kind != kind })
}

// flipLargest flips a bit in a machine's largest file of a kind.
func (s story) flipLargest(i int, kind damage.Kind, at float64) (path string) {
	m, most := s.machines[i-1], int64(0)
	for _, f := range m.files(kind) {
		if info, err := m.disk.mu.mem.Stat(f.Path); err == nil && info.Size() > most {
			path, most = f.Path, info.Size()
		}
	}
	s.succeed(disk.FlipBit(m.disk.mu.mem, path, at))
	return path
}

func (s story) wantFinding(via int, text string) {
	s.t.Helper()
	if _, body := s.sendTo(via, http.MethodGet, "/v1/doctor"); !strings.Contains(body, text) {
		s.t.Errorf("doctor doesn't say %q: %s", text, body)
	}
}

// wantStop expects a machine's node to stop by itself after an action.
func (s story) wantStop(i int, action func()) {
	s.t.Helper()
	m := s.machines[i-1]
	m.expect(m.alive(), disk.Cut{Keep: 100})
	action()
	if time.Sleep(healedIn); m.alive() != nil {
		s.t.Fatalf("machine %d still runs", i)
	}
}

func TestTwoDamagedReplicasHealWithoutARestart(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1, func(s story) {
		s.fillCold()
		s.reconfigure(withoutRepair)
		s.flipLargest(1, damage.SSTable, 0.25)
		s.flipLargest(2, damage.SSTable, 0.75)
		s.wantThrough(3, consistency.All, "SELECT count(v) FROM check.cold", fmt.Sprint(coldRows))
		time.Sleep(noticed)
		s.wantFinding(3, "has had damaged files once")
		if s.metric(1, "damage_files_total") != 1 || s.metric(2, "damage_files_total") != 1 {
			s.t.Error("the running processes did not find one damaged file each")
		}
		s.aloneHas(1, "SELECT p FROM check.cold", coldRows)
	})
}

// The second position is the footer, without which Pebble reads no row of the file.
func TestRowsInADamagedBlobFileHeal(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for _, at := range []float64{0.5, 1} {
		tell(t, 3, 1, func(s story) {
			s.blobBytes = smallBlobBytes
			s.reconfigure(withoutRepair)
			s.fillCold()
			s.reconfigure(withoutRepair)
			s.flipLargest(1, damage.Blob, at)
			s.wantThrough(3, consistency.All, "SELECT count(v) FROM check.cold", fmt.Sprint(coldRows))
			time.Sleep(noticed)
			if s.metric(1, "damage_files_total") != 1 {
				s.t.Error("the running process did not find one damaged file")
			}
			s.aloneHas(1, "SELECT p FROM check.cold", coldRows)
		})
	}
}

// Both replicas of a quorum lose the whole range, and the third has missed the write.
func TestHealingKeepsWritesThatOnlyDamagedReplicasHave(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1, func(s story) {
		s.fillCold()
		s.reconfigure(withoutRepair)
		s.kill(3)
		for p := range 20 {
			s.must(consistency.Quorum, fmt.Sprintf("UPDATE check.cold SET n = 1 WHERE p = %d", p))
		}
		for i := 1; i <= 2; i++ {
			s.kill(i) // or a compaction would save the rows from its cache
			fs, path := s.machines[i-1].disk.mu.mem, s.flipLargest(i, damage.SSTable, 1)
			content, err := damage.Read(fs, path)
			s.succeed(errors.Join(err, overwrite(fs, path, make([]byte, len(content)))))
			s.machines[i-1].turnOn()
			time.Sleep(noticed)
			s.mustPost(i, "/v1/scrub")
		}
		time.Sleep(noticed)
		s.wantFinding(1, "cannot finish: check.cold: "+ip(3)+" is down")
		s.fill(consistency.Quorum, 1) // another table
		s.allOn()
		time.Sleep(healedIn)
		s.aloneHas(1, "SELECT p FROM check.cold WHERE n = 1 ALLOW FILTERING", 20)
	})
}

// If the damaged block had a purge, the files below it still have the rows. An earlier checkpoint stands for those files.
func TestHealingBringsNoPurgedRowBack(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.fill(consistency.All, 10)
		s.kill(1)
		m := s.machines[0]
		e, err := storage.OpenToScrub(core.Options{FS: m.disk.mu.mem, Dir: "/data/store"})
		s.succeed(err)
		s.succeed(errors.Join(e.Flush(s.t.Context()), e.Checkpoint("/data/snapshots/.earlier", []row.StorageID{1}), e.Close()))
		s.allOn()
		s.must(consistency.All, "DELETE FROM check.t WHERE p IN (1, 2, 3)")
		if time.Sleep(time.Minute); s.metric(1, "purge_freed_bytes_total") == 0 {
			s.t.Fatal("nothing was purged")
		}
		s.cutOut(1, vnodes.MinToken, vnodes.MaxToken)
		s.succeed(m.disk.mu.mem.Rename("/data/snapshots/.earlier", "/data/snapshots/"+integrity.SalvagePrefix+"1"))
		if n := s.alone(); n != 14 {
			s.t.Errorf("%d rows, want 14", n)
		}
	})
}

func TestAMissingSSTableIsHealedAtTheStart(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.fillCold()
		s.reconfigure(withoutRepair)
		m := s.machines[0]
		s.succeed(m.off())
		s.succeed(m.disk.mu.mem.Remove(s.flipLargest(1, damage.SSTable, 0)))
		m.turnOn()
		if time.Sleep(healedIn); len(m.files(damage.SetAside)) > 0 || s.metric(1, "damage_recent_incidents") != 1 {
			s.t.Fatal("the node did not heal in place")
		}
		s.aloneHas(1, "SELECT p FROM check.cold", coldRows)
	})
}

func TestRowsThatAreDamagedOnAllReplicasStayRefused(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1, func(s story) {
		s.fillCold()
		s.reconfigure(withoutRepair)
		for i := 1; i <= 3; i++ {
			s.flipLargest(i, damage.SSTable, 0.5)
		}
		for range 2 {
			if r := s.try(consistency.Quorum, "SELECT count(v) FROM check.cold"); r.Err == nil {
				s.t.Fatalf("the count is %v", r.Rows)
			}
			time.Sleep(healedIn)
		}
		s.wantFinding(1, "--accept-data-loss")
		s.fill(consistency.All, 1)
	})
}

func TestTheScheduledScrubFindsDamage(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.fillCold()
		s.reconfigure(func(c *config.Config) {
			withoutRepair(c)
			c.ScrubInterval, c.PurgeInterval = config.Duration(time.Minute), config.Duration(time.Hour)
		})
		s.flipLargest(1, damage.SSTable, 0.5)
		time.Sleep(time.Minute + healedIn)
		s.aloneHas(1, "SELECT p FROM check.cold", coldRows)
	})
}

func TestDamageStopsANodeThatMustNotHeal(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for name, c := range map[string]struct {
		replicas int
		policy   string
	}{"the only copy": {1, "heal"}, "by the setting": {3, "stop"}} {
		t.Run(name, func(t *testing.T) {
			tell(t, c.replicas, 1, func(s story) {
				s.fillCold()
				s.reconfigure(func(cfg *config.Config) {
					withoutRepair(cfg)
					cfg.DiskFailurePolicy, cfg.PurgeInterval = c.policy, config.Duration(time.Hour)
				})
				path := s.flipLargest(2, damage.SSTable, 0.5)
				s.mustPost(2, "/v1/scrub")
				time.Sleep(noticed)
				s.wantFinding(1, "has not healed the damage in "+path)
				s.wantFinding(1, map[string]string{"heal": lastResort, "stop": `--data /data --repair"`}[c.policy])
				s.kill(2) // its cache may have the sound block
				s.machines[1].turnOn()
				s.wantStop(2, func() {
					time.Sleep(noticed)
					s.try(consistency.All, "SELECT count(v) FROM check.cold")
				})
				s.succeed(disk.FlipBit(s.machines[1].disk.mu.mem, path, 0.5)) // nothing else has changed
				s.allOn()
				s.wantThrough(1, consistency.All, "SELECT count(v) FROM check.cold", fmt.Sprint(coldRows))
			})
		})
	}
}

func TestRepeatedDamageTakesANodeOutOfService(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.fillCold()
		s.reconfigure(func(c *config.Config) { c.DiskFailureLimit = 1 })
		flip := func() {
			s.flipLargest(2, damage.SSTable, 0.5)
			s.mustPost(2, "/v1/scrub")
		}
		flip()
		time.Sleep(healedIn)
		s.wantStop(2, flip)
		s.wantNoStart(2, "out of service")
	})
}

// wantNoStart starts a machine, whose node has to give up for a reason.
func (s story) wantNoStart(i int, reason string) {
	s.t.Helper()
	m := s.machines[i-1]
	for range 2 { // the first start may only find the damage
		m.turnOn()
		l := m.alive()
		m.expect(l, disk.Cut{Keep: 100})
		<-l.started
		if l.mu.err != nil && strings.Contains(l.mu.err.Error(), reason) {
			return
		}
		s.t.Log(l.mu.err)
	}
	s.t.Fatalf("machine %d did not refuse to start with %q", i, reason)
}

func TestANodeReplacesItselfOnlyWhenThatIsSafe(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.reconfigure(withoutRepair)
		s.kill(3)
		s.fill(consistency.Quorum, 5)
		s.kill(1)
		s.kill(2)
		s.flipLargest(1, damage.Manifest, 0.5)
		m := s.machines[0]
		m.turnOn()
		s.machines[2].turnOn()
		if time.Sleep(healedIn); len(m.files(damage.SetAside)) > 0 {
			s.t.Fatal("the store was set aside while the only other copy of its rows was down")
		}
		s.machines[1].turnOn()
		time.Sleep(healedIn)
		s.wantFinding(2, "has replaced itself")
		s.aloneHas(1, "SELECT * FROM check.t", 10)
	})
}

func TestANodeWithoutItsStoreReplacesItself(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.fill(consistency.All, 5)
		s.kill(1)
		s.succeed(s.machines[0].disk.mu.mem.RemoveAll("/data/store"))
		s.machines[0].turnOn()
		time.Sleep(healedIn)
		s.wantFinding(2, "not all of its rows are known to be on other replicas")
		s.aloneHas(1, "SELECT * FROM check.t", 10)
	})
}

func TestANodeKeepsItsStoreBesideDamageThatNobodyHasRead(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.fillCold()
		s.reconfigure(func(c *config.Config) {
			withoutRepair(c)
			c.PurgeInterval = config.Duration(time.Hour)
		})
		s.kill(1)
		s.flipLargest(1, damage.Manifest, 0.5)
		s.flipLargest(2, damage.SSTable, 0.5)
		s.machines[0].turnOn()
		if time.Sleep(healedIn); len(s.machines[0].files(damage.SetAside)) > 0 {
			s.t.Fatal("the store was set aside while another replica waited for its rows")
		}
	})
}

func TestTwoNodesWithDamagedPaxosStateKeepServing(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1, func(s story) {
		const entries = 400
		for _, m := range s.machines[:2] {
			s.kill(m.i)
			e, err := storage.OpenToScrub(core.Options{FS: m.disk.mu.mem, Dir: "/data/store"})
			s.succeed(err)
			var pairs []storeapi.Pair
			for n := range entries {
				value := make([]byte, 1000)
				_, _ = rand.NewChaCha8(sha512.Sum512_256(fmt.Append(nil, n))).Read(value)
				pairs = append(pairs, storeapi.Pair{Key: storeapi.TableEntry(99, fmt.Sprintf("%20d", n)), Value: value})
			}
			s.succeed(errors.Join(e.PutSystem(pairs...), e.Flush(s.t.Context()), e.Close()))
			s.allOn()
		}
		time.Sleep(noticed)
		s.flipLargest(1, damage.SSTable, 0.4)
		second := s.flipLargest(2, damage.SSTable, 0.8)
		s.mustPost(1, "/v1/scrub")
		time.Sleep(healedIn)
		s.wantFinding(3, "has damaged files too")
		s.must(consistency.Quorum, "INSERT INTO check.t (p, c, v) VALUES (9, 9, 9) IF NOT EXISTS")
		s.fill(consistency.All, 5)
		s.machines[0].damaged.Store(true)
		s.succeed(disk.FlipBit(s.machines[1].disk.mu.mem, second, 0.8))
		time.Sleep(2 * time.Minute)
		s.wantFinding(3, "has replaced itself")
	})
}

func TestANodeWithTheOnlyCopyDoesNotReplaceItself(t *testing.T) {
	tell(t, 1, 1, func(s story) {
		s.fill(consistency.One, 10)
		s.kill(2)
		path := s.flipLargest(2, damage.Manifest, 0.5)
		s.wantNoStart(2, "the only replica of a part of keyspace check")
		s.succeed(disk.FlipBit(s.machines[1].disk.mu.mem, path, 0.5))
		s.allOn()
		s.wantRows(20)
	})
}

// Machine 1 forms quorums with machine 2, is damaged, and then forms quorums with machine 3, which has missed everything.
func TestEveryFileOfOneOfThreeNodesIsDamaged(t *testing.T) {
	kinds := []damage.Kind{
		damage.WAL, damage.SSTable, damage.Manifest, damage.ManifestMarker, damage.FormatMarker, damage.Options, damage.Format,
		damage.Witness, damage.Seals, damage.Lock, damage.Hints, damage.History, damage.HealingRecord,
		damage.ManifestCopy, damage.EntryCopy,
	}
	all := len(kinds) * len(damage.Ops) * 2
	for n := range min(all, testscale.Count(2, len(kinds), all)) {
		kind, op, killed := kinds[n%len(kinds)], damage.Ops[n%len(damage.Ops)], n/(all/2) == n%2
		t.Run(fmt.Sprintf("%s/%s/killed=%t", kind, op, killed), func(t *testing.T) {
			tell(t, 3, 1<<20, func(s story) { s.survivesDamage(kinds, kind, op, killed) })
		})
	}
}

func (s story) survivesDamage(known []damage.Kind, kind damage.Kind, op damage.Op, killed bool) {
	m := s.machines[0]
	claim := func(p, v int) (won bool, err error) {
		r := s.through(1, consistency.Quorum, fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (%d, 9, %d) IF NOT EXISTS", p, v))
		return r.Err == nil && strings.HasPrefix(strings.ToLower(r.Rows[0]), "true"), r.Err
	}
	s.reconfigure(withoutRepair)
	s.kill(3)
	for p := range 4 {
		if p == 2 { // so that both SSTables and the commit log have rows and Paxos state
			s.succeed(m.off())
			m.turnOn()
			time.Sleep(noticed)
		}
		s.wantThrough(2, consistency.Quorum, fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (%d, 0, 1)", p))
		s.wantThrough(1, consistency.Quorum, fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (%d, 1, 1)", p))
		if won, err := claim(p, 1); !won {
			s.t.Fatalf("the first claim: %v", err)
		}
	}
	if killed {
		m.crash(disk.Cut{Keep: 100})
	}
	s.succeed(m.off())
	s.kill(2)
	files, err := damage.List(m.disk.mu.mem, "/data")
	for _, f := range files {
		if f.Kind == kind {
			_, failed := op.Apply(m.disk.mu.mem, f.Path, 0.5)
			err = errors.Join(err, failed)
		} else if !slices.Contains(known, f.Kind) {
			s.t.Errorf("no case damages %v", f)
		}
	}
	s.succeed(err)
	m.damaged.Store(true)
	check := func(mustAnswer bool) {
		if r := s.through(3, consistency.Quorum, "SELECT * FROM check.t"); len(r.Rows) != 12 && (r.Err == nil || mustAnswer) {
			s.t.Errorf("%d rows of 12: %v", len(r.Rows), r.Err)
		}
		for p := range 4 {
			if won, err := claim(p, 2); won || err != nil && mustAnswer {
				s.t.Errorf("a second claim of %d: won %t: %v", p, won, err)
			}
		}
	}
	m.turnOn()
	s.machines[2].turnOn()
	time.Sleep(noticed)
	check(false)
	s.machines[1].turnOn()
	time.Sleep(healedIn)
	s.kill(2)
	check(true)
}
