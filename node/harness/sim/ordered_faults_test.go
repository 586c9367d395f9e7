package sim

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

const (
	movedKeys    = 24 // of check.o; each has one writer
	movedWriters = 3
	movedBanks   = 6 // the accounts of check.x
)

// movedRows is a workload on ordered tables whose spans move all the time. All their keys have one token.
type movedRows struct {
	s        topologyStory
	until    time.Time
	strict   bool // no request may fail
	running  sync.WaitGroup
	requests atomic.Int64            // that succeeded
	behind   map[int]vnodes.Boundary // each key

	// Each key of check.o goes through the versions 1, 2, 3 …, and every third version is a deletion.
	acked, begun [movedKeys]atomic.Int64
	// The counter of each account is raised by LWTs.
	raised, unsure [movedBanks]atomic.Int64
}

func isDeletion(version int64) bool { return version%3 == 0 }

func (w *movedRows) run(random *rand.Rand, statement *history.Statement) history.Result {
	r := w.s.clients()[random.IntN(3)].Run(w.s.t.Context(), statement)
	if r.Err == nil {
		w.requests.Add(1)
	} else if w.strict {
		w.s.t.Errorf("%s: %v", statement.CQL, r.Err)
	}
	return r
}

func (w *movedRows) repeat(seed, stream uint64, step func(*rand.Rand)) {
	w.running.Go(func() {
		for random := rand.New(rand.NewPCG(seed, stream)); time.Now().Before(w.until); time.Sleep(ms(random, 10, 600)) {
			step(random)
		}
	})
}

// write gives a key its next version. Timestamps follow the versions, so a late write changes nothing.
func (w *movedRows) write(random *rand.Rand, writer int) {
	k := random.IntN(movedKeys/movedWriters)*movedWriters + writer
	version := w.begun[k].Add(1)
	cql := fmt.Sprintf("INSERT INTO check.o (s, k, v) VALUES ('example.org', %d, %d)", k, version)
	if isDeletion(version) {
		cql = fmt.Sprint("DELETE FROM check.o WHERE s = 'example.org' AND k = ", k)
	}
	if w.run(random, &history.Statement{CQL: cql, Level: consistency.Quorum, Timestamp: time.Now().UnixMicro()}).Err == nil {
		w.acked[k].Store(version)
	}
}

// scan pages through all keys. Each must show a version from the last acknowledged one to the last that was begun.
func (w *movedRows) scan(random *rand.Rand) {
	var least [movedKeys]int64
	for k := range least {
		least[k] = w.acked[k].Load()
	}
	direction, seen, last := pick(random, 1, -1), map[int]int64{}, -movedKeys
	statement := &history.Statement{Level: consistency.Quorum, PageSize: 1 + random.IntN(8),
		CQL: "SELECT k, v FROM check.o WHERE s = 'example.org' AND k >= 0 ORDER BY k" + map[int]string{-1: " DESC"}[direction]}
	for more := true; more; time.Sleep(ms(random, 0, 300)) {
		r := w.run(random, statement)
		if r.Err != nil {
			return
		}
		for _, row := range r.Rows {
			numbers := numbersIn(row)
			if direction*numbers[0] <= last {
				w.s.t.Errorf("%s: key %d comes twice or out of order", statement.CQL, numbers[0])
			}
			last, seen[numbers[0]] = direction*numbers[0], int64(numbers[1])
		}
		statement.PageState, more = r.PageState, r.PageState != nil
	}
	for k, from := range least {
		version, there := seen[k]
		if !there {
			version = (from + 2) / 3 * 3 // the next deletion, or 0 before the first write
		}
		if version < from || version > w.begun[k].Load() {
			w.s.t.Errorf("%s: key %d (found: %t) is at version %d, want %d to %d", statement.CQL, k, there, version, from, w.begun[k].Load())
		}
	}
}

// raise adds one to an account's counter by an LWT, or moves money between two accounts in a transaction.
func (w *movedRows) raise(random *rand.Rand) {
	k := random.IntN(movedBanks)
	if random.IntN(2) == 0 {
		w.run(random, &history.Statement{Level: consistency.Quorum, CQL: fmt.Sprintf("BEGIN TRANSACTION "+
			"UPDATE check.x SET money += 1 WHERE s = 'example.org' AND k = %d; "+
			"UPDATE check.x SET money -= 1 WHERE s = 'example.org' AND k = %d; COMMIT TRANSACTION", 4*k, 4*((k+1)%movedBanks))})
		return
	}
	least := w.raised[k].Load()
	r := w.run(random, &history.Statement{Level: consistency.Serial,
		CQL: fmt.Sprint("SELECT n FROM check.x WHERE s = 'example.org' AND k = ", 4*k)})
	if r.Err != nil {
		return
	}
	n, _ := strconv.ParseInt(strings.Join(r.Rows, ""), 10, 64)
	if len(r.Rows) != 1 || n < least {
		w.s.t.Errorf("account %d shows %v after %d LWTs", k, r.Rows, least)
	}
	r = w.run(random, &history.Statement{Level: consistency.Quorum,
		CQL: fmt.Sprintf("UPDATE check.x SET n = %d WHERE s = 'example.org' AND k = %d IF n = %d", n+1, 4*k, n)})
	if r.Outcome == history.Unknown {
		w.unsure[k].Add(1)
	} else if r.Err == nil && r.Rows[0] == "True" {
		w.raised[k].Add(1)
	}
}

// move sends a few keys to one of the first nodes. Moves overlap, and are redirected before they end.
func (w *movedRows) move(random *rand.Rand) {
	table, after := pick(random, "o", "x"), random.IntN(movedKeys)-1
	status, body := w.s.postTo(1+random.IntN(3), "/v1/spans/check/%s/move?after=%s&through=%s&to=%s",
		table, w.behind[after], w.behind[after+1+random.IntN(12)], ip(1+random.IntN(4)))
	if status != http.StatusOK && w.strict {
		w.s.t.Errorf("a move: status %d: %s", status, body)
	}
	time.Sleep(ms(random, 0, 5000))
}

func (s topologyStory) startMovedRows(seed uint64, long time.Duration, strict bool) *movedRows {
	s.play(`
		CREATE TABLE check.o (s text, k bigint, v int, PRIMARY KEY ((s, k))) WITH ordered = true AND gc_grace_seconds = 0
		CREATE TABLE check.x (s text, k bigint, n int, money int, PRIMARY KEY ((s, k))) \
			WITH ordered = true AND transactional_mode = 'full'`)
	for k := range movedBanks {
		s.must(consistency.All, fmt.Sprintf("INSERT INTO check.x (s, k, n, money) VALUES ('example.org', %d, 0, 0)", 4*k))
	}
	w := &movedRows{s: s, until: time.Now().Add(long), strict: strict, behind: map[int]vnodes.Boundary{}}
	for k := -1; k < 2*movedKeys; k++ {
		w.behind[k] = s.behind("o", []byte("example.org"), binary.BigEndian.AppendUint64(nil, uint64(k)))
	}
	for writer := range movedWriters {
		w.repeat(seed, uint64(writer), func(random *rand.Rand) { w.write(random, writer) })
	}
	for i, step := range []func(*rand.Rand){w.scan, w.raise, w.raise, w.move} {
		w.repeat(seed, uint64(movedWriters+i), step)
	}
	return w
}

func (w *movedRows) finish() {
	w.running.Wait()
	if !w.s.await(quietBound, "quiet", w.s.unquiet) {
		return
	}
	time.Sleep(aMove) // former replicas clean up
	w.strict = true
	w.scan(rand.New(rand.NewPCG(0, 0)))
	total := 0
	for k := range movedBanks {
		query := fmt.Sprint("SELECT n, money FROM check.x WHERE s = 'example.org' AND k = ", 4*k)
		numbers := numbersIn(fmt.Sprint(w.s.must(consistency.Serial, query)))
		if n, least := int64(numbers[0]), w.raised[k].Load(); n < least || n > least+w.unsure[k].Load() {
			w.s.t.Errorf("account %d counts %d after %d LWTs, and %d of unknown outcome", k, n, least, w.unsure[k].Load())
		}
		total += numbers[1]
	}
	if spans := len(w.s.spansOf("o")) + len(w.s.spansOf("x")); total != 0 || w.requests.Load() < 100 || spans < 3 {
		w.s.t.Errorf("the accounts add up to %d, after %d requests on %d spans", total, w.requests.Load(), spans)
	}
}

// Spans move while a node joins and another leaves.
func TestSpanMovesFailNoRequest(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellTopology(t, "dc1 dc1 dc1 dc1 dc1 dc1", 1, "'dc1': 2", func(s topologyStory) {
		w := s.startMovedRows(1, 40*time.Second, true)
		time.Sleep(5 * time.Second)
		s.start(6, nil)
		s.ok(s.decommission(1, 5))
		w.finish()
		s.wantGone(5, true)
	})
}

// Spans move while nodes lose power, messages get lost or late, a node joins, and tombstones are purged. Without hints
// and repair, nothing hides a row that a move has lost.
func TestSpanMovesUnderFaults(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const long, founders = 60 * time.Second, 5
	for seed := range testscale.Count[uint64](1, 1, 100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 99))
			tellTopology(t, "dc1 dc1 dc1 dc1 dc1 dc1", 1, pick(random, "'dc1': 3", "'dc1': 3", "'dc1': 2", "'dc1': 1"), func(s topologyStory) {
				for i := 1; i <= founders+1; i++ {
					s.settings[i] = func(c *config.Config) {
						c.PurgeInterval, c.MaxHintsSizePerHost = config.Duration(3*time.Second), 1<<(seed%2*20)
					}
					s.machines[i-1].crash(disk.Cut{})
				}
				on := s.machines[:founders]
				turnOn := func() {
					for _, m := range on {
						time.Sleep(time.Millisecond)
						m.turnOn()
					}
				}
				turnOn()
				time.Sleep(aMove)
				w := s.startMovedRows(seed, long, false)
				for time.Now().Before(w.until) {
					victim := random.IntN(len(on))
					s.net.SetFaults(simnet.Faults{Drop: pick(random, 0, 0.02), Duplicate: 0.02, MinDelay: time.Millisecond,
						MaxDelay: pick(random, 2*time.Millisecond, 50*time.Millisecond, 300*time.Millisecond)})
					switch time.Sleep(ms(random, 0, 4000)); random.IntN(6) {
					case 0, 1:
						on[victim].crash(disk.Cut{})
					case 2:
						on[victim].crash(disk.Cut{})
						on[(victim+1)%len(on)].crash(disk.Cut{})
					case 3:
						s.net.Cut(ip(1+victim), ip(1+(victim+1)%len(on)))
					case 4:
						on = s.machines
					}
					time.Sleep(ms(random, 100, 5000))
					s.net.HealAll()
					s.net.SetFaults(s.conf.net)
					turnOn()
				}
				on = s.machines
				turnOn()
				w.finish()
			})
		})
	}
}
