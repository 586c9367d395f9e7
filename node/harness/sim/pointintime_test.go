package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/node/backup"
	commands "github.com/nodedb/nodedb/node/cli"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/query/client/credentials"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// operate runs a command with --json against machine 1.
func (s story) operate(name string, args ...string) (string, error) {
	var out bytes.Buffer
	p := commands.Program{
		Me: &credentials.Me{}, Dial: s.ports.dial,
		Interruptible: func() (context.Context, context.CancelFunc) { return context.WithTimeout(s.t.Context(), time.Hour) },
	}
	app := &cli.App{
		Name: "nodedb", Writer: &out, ErrWriter: &out,
		Commands:       []*cli.Command{commands.BackupCommand(p), commands.RestoreCommand(p), commands.ChangesCommand(p), commands.VerifyCommand(p)},
		ExitErrHandler: func(*cli.Context, error) {},
	}
	err := app.Run(append(strings.Fields("nodedb "+name+" --json --host "+ip(1)), args...))
	return out.String(), err
}

func (s story) mustOperate(name string, args ...string) string {
	s.t.Helper()
	out, err := s.operate(name, args...)
	if err != nil {
		s.t.Fatalf("nodedb %s %q: %v %s", name, args, err, out)
	}
	return out
}

// archivedUpTo returns the time in the answer of nodedb backup --log-only.
func archivedUpTo(answer string) string {
	var summary struct{ Time string }
	_ = json.Unmarshal([]byte(answer), &summary) // an empty time fails later
	return summary.Time
}

func (s story) takeDigest() (file string) {
	file = filepath.Join(s.t.TempDir(), "digest.json")
	if err := os.WriteFile(file, []byte(s.mustOperate("changes digest")), 0o600); err != nil {
		s.t.Fatal(err)
	}
	return file
}

// wantAudit runs nodedb verify. Its findings and what it did not check must match the patterns, in any order.
func (s story) wantAudit(args []string, patterns ...string) {
	s.t.Helper()
	out, err := s.operate("verify", args...)
	var audit backup.Audit
	if json.Unmarshal([]byte(out), &audit) != nil || (err == nil) != (len(patterns) == 0) {
		s.t.Fatalf("nodedb verify: %v %s", err, out)
	}
	lines := audit.Unchecked
	for _, f := range audit.Findings {
		lines = append(lines, f.String())
	}
	all := slices.Clone(lines)
	for _, pattern := range patterns {
		before := len(lines)
		if lines = slices.DeleteFunc(lines, regexp.MustCompile(pattern).MatchString); len(lines) == before {
			s.t.Errorf("verify did not report %q, but %q", pattern, all)
		}
	}
	if len(lines) > 0 {
		s.t.Errorf("verify also reported %q", lines)
	}
}

// Transfers between two tables go on during a backup, whose snapshots cut them. Every restore shows the same rows as the
// history, and verify finds nothing although all rows change all the time.
func TestRestoreAndVerifyUnderLoad(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for seed := range testscale.Count[uint64](1, 1, 50) {
		tell(t, 3, 1<<20, func(s story) {
			for _, table := range []string{"a", "b"} {
				s.play(fmt.Sprintf(`CREATE TABLE check.%s (p int PRIMARY KEY, v int) WITH transactional_mode = 'mixed_reads' \
					AND cdc = {'enabled': true, 'streams': 2} AND history = '1h'
					INSERT INTO check.%[1]s (p, v) VALUES (0, 0)
					INSERT INTO check.%[1]s (p, v) VALUES (1, 0)`, table))
			}
			s.play(`DROP TABLE check.t
				CREATE TABLE check.t (p int, c int, v int, s int STATIC, m set<int>, PRIMARY KEY (p, c)) WITH gc_grace_seconds = 0 \
					AND cdc = {'enabled': true, 'streams': 2} AND history = '1h'`)
			s.net.SetFaults(simnet.Faults{MinDelay: time.Millisecond, MaxDelay: 40 * time.Millisecond})
			stop, place := s.startTransfers(seed), t.TempDir()
			defer stop()
			time.Sleep(time.Second)
			s.mustOperate("backup", place)
			var moments []string
			for range 2 {
				time.Sleep(700 * time.Millisecond)
				moments = append(moments, time.Now().UTC().Format(time.RFC3339Nano))
			}
			s.wantAudit([]string{"--digest", s.takeDigest()})
			moments = append(moments, archivedUpTo(s.mustOperate("backup", "--log-only", place)))
			stop()
			for i, at := range moments {
				s.mustOperate("restore", "--to", at, "--as", fmt.Sprint("at", i), place)
				for table, columns := range map[string]string{"a": "p, v", "b": "p, v", "t": "p, c, v, s"} {
					got := s.must(consistency.All, fmt.Sprintf("SELECT %s FROM at%d.%s", columns, i, table))
					want := s.must(consistency.Quorum, fmt.Sprintf("SELECT %s FROM check.%s AS OF SYSTEM TIME '%s'", columns, table, at))
					if !slices.Equal(got, want) {
						t.Errorf("seed %d: check.%s was restored to %s as\n%q, but had\n%q", seed, table, at, got, want)
					}
				}
				s.play(fmt.Sprintf("SQL: SELECT (SELECT sum(v) FROM at%d.a) + (SELECT sum(v) FROM at%[1]d.b), (SELECT sum(v) > 0 FROM at%[1]d.b) => 0|True", i))
			}
		})
	}
}

func (s story) startTransfers(seed uint64) (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var writing sync.WaitGroup
	for client := range uint64(3) {
		writing.Go(func() {
			for random := rand.New(rand.NewPCG(seed, client)); ctx.Err() == nil; time.Sleep(ms(random, 0, 60)) {
				p, c, v := random.IntN(2), random.IntN(3), random.IntN(1000)
				cql := pick(random, fmt.Sprintf("INSERT INTO check.t (p, c, v, s, m) VALUES (%d, %d, %d, %[3]d, {%[3]d})", p, c, v),
					fmt.Sprintf("UPDATE check.t SET m = m + {%d} WHERE p = %d AND c = %d", v, p, c),
					fmt.Sprintf("DELETE FROM check.t WHERE p = %d AND c >= %d", p, c))
				if client == 0 {
					cql = fmt.Sprintf("BEGIN TRANSACTION UPDATE check.a SET v -= 1 WHERE p = %d; UPDATE check.b SET v += 1 WHERE p = %d; COMMIT TRANSACTION", p, c%2)
				}
				s.clients()[client].Run(s.t.Context(), &history.Statement{CQL: cql, Level: consistency.Quorum})
			}
		})
	}
	return func() {
		cancel()
		writing.Wait()
	}
}

func TestRestoredTableHasALogOfItsOwn(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		place, old := t.TempDir(), &consumer{s: s, table: "check.t", position: "earliest"}
		s.play("ALTER TABLE check.t WITH cdc = {'enabled': true, 'streams': 2} AND history = '1h'")
		s.fill(consistency.All, 3)
		s.mustOperate("backup", place)
		s.play("TRUNCATE check.t")
		s.mustOperate("restore", "--merge", "--yes", place)
		old.mustCatchUp(1) // a merge reaches the log, and positions stay valid
		old.wantCopy()
		s.wantRows(6)

		s.play("DROP TABLE check.t")
		s.mustOperate("restore", place)
		if status, body := s.get(ip(1), "/v1/changes/check.t?from="+old.position); status != http.StatusGone {
			t.Errorf("a position of the former log gets status %d: %s", status, body)
		}
		fresh := &consumer{s: s, table: "check.t", position: "earliest"}
		fresh.mustCatchUp(2)
		fresh.wantCopy()
		fresh.wantPast(time.Now())
		s.wantRows(6)
		s.wantAudit([]string{"--digest", s.takeDigest()})
	})
}

func TestBeyondTheRetention(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		place := t.TempDir()
		s.play(`DROP TABLE check.t
			CREATE TABLE check.t (p int, c int, v int, w int, PRIMARY KEY (p, c)) WITH cdc = {'enabled': true, 'streams': 1, 'ttl': 60}`)
		s.fill(consistency.All, 2)
		time.Sleep(2 * time.Minute)
		s.mustOperate("backup", place)
		s.play("UPDATE check.t SET w = 1 WHERE p = 0 AND c = 0")
		digest := s.takeDigest()
		s.play("UPDATE check.t SET w = 2 WHERE p = 0 AND c = 1")
		s.mustOperate("backup", "--log-only", place)
		time.Sleep(2 * time.Minute)
		s.play("UPDATE check.t SET w = 3 WHERE p = 1 AND c = 1")
		s.wantAudit([]string{"--digest", digest, "--archive", place})
		s.wantAudit([]string{"--digest", digest}, "the digest's entry has left the log's retention", "and 12 rows, counting every replica, have older values")

		s.tamper(2, false, func(m *row.Mutation) {
			if m.Key[3] == 1 {
				m.Rows[0].Fragment, m.Rows[1].Fragment = forged(m.Rows[0].Fragment, 1), forged(m.Rows[1].Fragment, 2)
			}
		})
		recent := "^CHANGED check.t WHERE p = 1 AND c = 1: w on " + ip(2)
		s.wantAudit([]string{"--digest", s.takeDigest()}, recent, "have older values")
		s.wantAudit([]string{"--digest", digest, "--archive", place}, recent, "^CHANGED check.t WHERE p = 1 AND c = 0: v on "+ip(2))

		time.Sleep(2 * time.Minute) // the last write expires before it is archived
		for range 2 {
			if _, err := s.operate("backup", "--log-only", place); err == nil || !strings.Contains(err.Error(), "has a gap") {
				t.Errorf("archiving after a gap: %v", err)
			}
		}
		if _, err := s.operate("restore", "--to", "latest", "--as", "late", place); err == nil || !strings.Contains(err.Error(), "the possible times are") {
			t.Errorf("a restore across a gap: %v", err)
		}
		s.mustOperate("backup", place)
		s.mustOperate("restore", "--to", archivedUpTo(s.mustOperate("backup", "--log-only", place)), "--as", "late", place)
	})
}

// forged returns a cell of a row with a greater value and the same timestamp, which wins the merge.
func forged(cells row.View, column row.ColumnID) []byte {
	c, _ := cells.Find(column)
	c.Value = append(bytes.Clone(c.Value[:len(c.Value)-1]), 0xFF)
	var b row.Builder
	b.Add(c)
	return b.Append(nil)
}

// tamper stops a machine, and writes what change makes of each partition of check.t, or of its log, into its store.
func (s story) tamper(i int, log bool, change func(*row.Mutation)) {
	st := s.machines[i-1].alive().running().MetadataState()
	t, _ := st.Catalog.Table("check", "t")
	spec := storeapi.ReadSpec{Storage: t.Storage, Range: vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}}
	if log {
		spec.Storage = t.Log.Storage
	}
	s.kill(i)
	e, err := storage.Open(core.Options{FS: s.machines[i-1].disk.mu.mem, Dir: "data/store", Fatal: func(error) {}})
	if err != nil {
		s.t.Fatal(err)
	}
	err = e.SetTables(map[row.StorageID]core.TableKind{t.Storage: core.OnDisk, t.Log.Storage: core.OnDisk}, t.Log.Storage)
	page, errRead := e.Read(s.t.Context(), &spec, nil)
	partitions, _, errPage := row.PageMutations(spec.Storage, page)
	for n := range partitions {
		change(&partitions[n])
	}
	done := make(chan error, 1)
	e.Apply(partitions, func(err error) { done <- err })
	if err := errors.Join(err, errRead, errPage, <-done, e.Close()); err != nil {
		s.t.Fatal(err)
	}
	s.allOn()
	time.Sleep(noticed)
}

func TestVerifyNamesWhatWasTamperedWith(t *testing.T) {
	testscale.Require(t, testscale.CI)
	var deleted row.Builder
	deleted.Delete(1 << 60)
	later := func(cells row.View) []byte {
		c, _ := cells.Find(schema.LogValue)
		c.Timestamp = time.Now().UnixMicro()
		var b row.Builder
		b.Add(c)
		return b.Append(nil)
	}
	const everywhere = " on [0-9.]+$"
	for name, c := range map[string]struct {
		log    bool
		change func(m *row.Mutation)
		want   []string
	}{
		"rows": {false, func(m *row.Mutation) {
			extra := row.Entry{Clustering: bytes.Clone(m.Rows[2].Clustering), Fragment: m.Rows[2].Fragment}
			extra.Clustering[len(extra.Clustering)-1]++
			m.Rows = append(m.Rows, extra)
			m.Rows[0].Fragment, m.Rows[1].Fragment = forged(m.Rows[0].Fragment, 1), deleted.Append(nil)
		}, []string{
			"^CHANGED check.t WHERE p = 1 AND c = 0: v on " + ip(3), "^REMOVED check.t WHERE p = 1 AND c = 1: v on " + ip(3),
			"^UNEXPLAINED check.t WHERE p = 1 AND c = 3: v on " + ip(3),
		}},
		"changed entry": {true, func(m *row.Mutation) { m.Rows[1].Fragment = forged(m.Rows[1].Fragment, schema.LogValue) },
			[]string{"^LOG CHANGED check.t: entries of stream 0 after", "^CHANGED check.t WHERE p = 1 AND c = 1: v" + everywhere}},
		"removed entry": {true, func(m *row.Mutation) { m.Rows[1].Fragment = deleted.Append(nil) },
			[]string{"^LOG REMOVED check.t: entries of stream 0 after", "^UNEXPLAINED check.t WHERE p = 1 AND c = 1: v" + everywhere}},
		"swapped entries": {true, func(m *row.Mutation) {
			m.Rows[1].Fragment, m.Rows[2].Fragment = later(m.Rows[2].Fragment), later(m.Rows[1].Fragment)
		}, []string{"^LOG REORDERED check.t: entries of stream 0 after"}},
	} {
		t.Run(name, func(t *testing.T) {
			tell(t, 3, 1<<20, func(s story) {
				s.play(`DROP TABLE check.t
					CREATE TABLE check.t (p int, c int, v int, PRIMARY KEY (p, c)) WITH cdc = {'enabled': true, 'streams': 1}`)
				for i := range 3 {
					s.must(consistency.All, fmt.Sprintf("UPDATE check.t SET v = 1 WHERE p = 1 AND c = %d", i))
					time.Sleep(time.Second)
				}
				args := []string{"--digest", s.takeDigest()}
				s.tamper(3, c.log, c.change)
				if c.log { // a read at QUORUM then meets the forgery
					s.tamper(2, c.log, c.change)
				}
				s.wantAudit(args, c.want...)
			})
		})
	}
}

// A forger who recomputes the chain leaves a consistent log with another hash. Changing the digest has the same effect.
func TestVerifyComparesTheChainWithTheDigest(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(`CREATE TABLE check.l (p int PRIMARY KEY) WITH cdc = {'enabled': true, 'streams': 1}
			INSERT INTO check.l (p) VALUES (1)`)
		file := s.takeDigest()
		s.play("INSERT INTO check.l (p) VALUES (2)")
		d, err := backup.ReadDigest(file)
		if err != nil {
			t.Fatal(err)
		}
		head, _ := changes.ParseLink(d.Logs[0].Heads[0])
		rehashed, other := head, head
		rehashed.Hash[0]++
		other.Last.ID.Seq++
		for link, want := range map[changes.Link]string{rehashed: "^LOG CHANGED .* and the digest", other: "^LOG REMOVED .* that the digest has"} {
			d.Logs[0].Heads[0] = link.String()
			text, _ := json.Marshal(d)
			if err := os.WriteFile(file, text, 0o600); err != nil {
				t.Fatal(err)
			}
			s.wantAudit([]string{"--digest", file}, want)
		}
	})
}

// Purges, expiry, backdated writes and schema changes all make a replica's bytes differ from the replayed log.
func TestVerifyAcceptsWhatTheDatabaseDoes(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(`
			ALTER TABLE check.t ADD (d set<decimal>, s int STATIC)
			INSERT INTO check.t (p, c, v) VALUES (9, 9, 9)
			ALTER TABLE check.t WITH cdc = {'enabled': true, 'streams': 2}`)
		args := []string{"--digest", s.takeDigest()}
		s.wantAudit(args, "and 3 rows, counting every replica, have older values")
		s.play(`
			TRUNCATE check.t
			INSERT INTO check.t (p, c, v, w, s, d) VALUES (1, 1, 1, 1, 1, {1.0})
			UPDATE check.t SET d = d + {1.00} WHERE p = 1 AND c = 1
			INSERT INTO check.t (p, c, v) VALUES (2, 1, 1) USING TTL 1
			DELETE FROM check.t WHERE p = 3
			ALTER TABLE check.t DROP w`)
		time.Sleep(time.Minute)
		s.play(`INSERT INTO check.t (p, c, v) VALUES (3, 1, 1) USING TIMESTAMP 1000
			SELECT v FROM check.t WHERE p = 3 => 1`)
		s.wantAudit(args)
		s.kill(3)
		s.wantAudit(args, "the rows on "+ip(3)+" were not compared, because it is down")
	})
}

func TestALogWithoutQuorumHoldsUpNoOther(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(`
			CREATE KEYSPACE wide WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}
			CREATE TABLE wide.l (p int PRIMARY KEY) WITH cdc = {'enabled': true, 'streams': 1}
			CREATE TABLE check.l (p int PRIMARY KEY) WITH cdc = {'enabled': true, 'streams': 1}
			INSERT INTO check.l (p) VALUES (1)`)
		args := []string{"--digest", s.takeDigest()}
		s.kill(3)
		s.wantAudit(args, "^check.l: the rows on .* it is down", "^wide.l: the check ended early: .* does not advance")
		place := t.TempDir()
		_, err := s.operate("backup", "--log-only", place)
		files, _ := filepath.Glob(filepath.Join(place, "logs", "*-0"))
		if err == nil || !strings.Contains(err.Error(), "wide.l does not advance") || len(files) != 1 {
			t.Errorf("the archive has %q: %v", files, err)
		}
	})
}
