package sim

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/harness/damage"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

const lastResort = "nodedb scrub --data /data --repair --accept-data-loss"

// storeDamage is applied to the files of a kind that contain a text, at that text.
type storeDamage struct {
	kind damage.Kind
	op   damage.Op
	text string
	lost int // rows, without another replica
}

func (s story) damageStore(m *machine, d storeDamage) {
	hit := false
	for _, f := range m.files(d.kind) {
		b, err := damage.Read(m.disk.mu.mem, f.Path)
		if at := bytes.LastIndex(b, []byte(d.text)); at >= 0 {
			hit, err = d.op.Apply(m.disk.mu.mem, f.Path, float64(at+1)/float64(len(bytes.TrimRight(b, "\x00"))))
		}
		s.succeed(err)
	}
	if !hit {
		s.t.Fatalf("no %s has %q", d.kind, d.text)
	}
}

// ageAndKill leaves rows, Paxos state and a purge in SSTables, and a new table with two rows in the commit log.
func (s story) ageAndKill(machines ...*machine) {
	s.play("CREATE TABLE check.old (p int PRIMARY KEY, v int) WITH gc_grace_seconds = 0")
	for p := range 5 {
		s.must(consistency.All, fmt.Sprintf("INSERT INTO check.old (p, v) VALUES (%d, 1) IF NOT EXISTS", p))
	}
	s.must(consistency.All, "DELETE FROM check.old WHERE p = 0")
	time.Sleep(noticed)
	for _, m := range machines {
		s.succeed(m.off())
	}
	s.allOn()
	time.Sleep(noticed)
	s.play("CREATE TABLE check.recent (p int PRIMARY KEY, v text)")
	s.must(consistency.All, "INSERT INTO check.recent (p, v) VALUES (1, 'the first row')")
	s.must(consistency.All, "INSERT INTO check.recent (p, v) VALUES (2, 'the last row') IF NOT EXISTS")
	for _, m := range machines {
		m.crash(disk.Cut{Keep: 100})
	}
}

func (s story) giveUpDamage(m *machine) {
	o := admin.ScrubOptions{Data: "/data", FS: m.disk.mu.mem, Repair: true}
	found, err := admin.ScrubData(s.t.Context(), o)
	if o.Lose = true; errors.Is(err, admin.ErrDataLoss) && strings.Contains(err.Error(), lastResort) {
		found, err = admin.ScrubData(s.t.Context(), o)
	} else if err == nil && !strings.Contains(fmt.Sprint(found.Damaged), "MANIFEST") {
		s.t.Errorf("repaired without consent: %+v", found)
	}
	if err != nil || !found.Repaired {
		s.t.Fatalf("%+v: %v", found, err)
	}
}

func (s story) wantRescued(recent int) {
	s.allOn()
	time.Sleep(healedIn)
	s.wantThrough(1, consistency.One, "SELECT count(*) FROM check.recent", fmt.Sprint(recent))
	s.must(consistency.All, "UPDATE check.old SET v = 2 WHERE p = 1 IF v = 1")
	s.must(consistency.All, "UPDATE check.recent SET v = 'new' WHERE p = 2 IF EXISTS")
	s.wantThrough(1, consistency.All, "SELECT sum(v) FROM check.old", "5")
	s.play("CREATE TABLE check.later (p int PRIMARY KEY, v text)")
	s.wantThrough(1, consistency.All, "SELECT count(*) FROM check.later", "0")
}

func TestOneAndTwoNodesHaveAWayOutOfADamagedStore(t *testing.T) {
	cases := []storeDamage{
		{damage.WAL, damage.Flip, "the first row", 1},
		{damage.SSTable, damage.Delete, "metalog/", 0},
		{damage.SSTable, damage.Flip, "host_id", 0},
		{damage.WAL, damage.Flip, "the last row", 1},
		{damage.WAL, damage.Flip, "recent", 0},
		{damage.WAL, damage.Delete, "the first row", 2},
		{damage.Manifest, damage.Truncate, "comparer", 0},
	}
	for _, d := range cases[:min(len(cases), testscale.Count(1, len(cases), len(cases)))] {
		for nodes := 1; nodes <= 2; nodes++ {
			t.Run(fmt.Sprint(nodes, d), func(t *testing.T) {
				tellTopology(t, strings.Repeat("a ", nodes), 0, fmt.Sprint("'a': ", nodes), func(s topologyStory) {
					s.reconfigure(func(c *config.Config) {
						withoutRepair(c)
						c.Datacenter = "a"
					})
					m := s.machines[0]
					s.ageAndKill(m)
					s.damageStore(m, d)
					s.wantNoStart(1, lastResort)
					s.giveUpDamage(m)
					if s.wantRescued(2 - d.lost*(2-nodes)); d.op != damage.Delete {
						s.wantFinding(1, "keeps the files that nodedb scrub has replaced")
					}
				})
			})
		}
	}
}

func tellAlone(t *testing.T, events func(story, *machine)) {
	tellTopology(t, "a ", 0, "'a': 1", func(s topologyStory) {
		s.reconfigure(func(c *config.Config) { c.Datacenter = "a" })
		events(s.story, s.machines[0])
	})
}

// The store has no copy of its schema, as one of release 0.7.0.
func TestANewColumnDoesNotShowTheCellsOfALostOne(t *testing.T) {
	tellAlone(t, func(s story, m *machine) {
		s.play(`ALTER TABLE check.t ADD forgotten int
			INSERT INTO check.t (p, c, v, forgotten) VALUES (1, 1, 1, 1)`)
		m.crash(disk.Cut{Keep: 100})
		s.succeed(m.disk.mu.mem.Remove("/data/store/nodedb-entries"))
		for _, f := range m.files(damage.WAL) {
			b, err := damage.Read(m.disk.mu.mem, f.Path)
			s.succeed(errors.Join(err, overwrite(m.disk.mu.mem, f.Path, bytes.ReplaceAll(b, []byte("forgotten"), make([]byte, 9)))))
		}
		s.giveUpDamage(m)
		s.allOn()
		s.play("ALTER TABLE check.t ADD forgotten int")
		s.wantThrough(1, consistency.One, "SELECT count(v), count(forgotten) FROM check.t", "1|0")
	})
}

func TestRewrittenRowsSurviveTheLossOfTheCommitLog(t *testing.T) {
	tellAlone(t, func(s story, m *machine) {
		s.play(`SQL: CREATE DATABASE shop
			SQL: CREATE TABLE shop.t (p int PRIMARY KEY, n int)
			SQL: INSERT INTO shop.t VALUES (1, 1), (2, 2)`)
		s.mustPost(1, "/v1/flush")
		s.play(`SQL: ALTER TABLE shop.t ALTER n TYPE bigint
			INSERT INTO check.t (p, c, v) VALUES (1, 1, 1)`)
		m.crash(disk.Cut{Keep: 100})
		for _, f := range m.files(damage.WAL) {
			s.succeed(m.disk.mu.mem.Remove(f.Path))
		}
		s.giveUpDamage(m)
		s.allOn()
		s.wantThrough(1, consistency.Quorum, "SELECT count(n) FROM shop.t", "2")
	})
}

func TestTwoOfThreeNodesHaveAWayOutOfDamagedStores(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1, func(s story) {
		s.ageAndKill(s.machines[:2]...)
		for _, m := range s.machines[:2] {
			s.damageStore(m, storeDamage{kind: damage.WAL, op: damage.Delete, text: "the first row"})
			s.damageStore(m, storeDamage{kind: damage.SSTable, op: damage.Delete, text: "metalog/"})
			s.giveUpDamage(m)
		}
		s.wantRescued(2)
	})
}
