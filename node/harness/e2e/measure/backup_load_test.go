package measure

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/types"
)

// p99Beside sends 500 reads and writes a second, answered or not, while something is done. None may fail.
func p99Beside(t testing.TB, n *localcluster.Node, rows int, do func()) time.Duration {
	return p99Of(t, rows, do, e2e.AtQuorum(t, n, "SELECT v FROM big.t WHERE k = ?"), e2e.AtQuorum(t, n, "INSERT INTO big.beside (k) VALUES (?)"))
}

// p99Of is p99Beside for any kinds of request, which take turns.
func p99Of(t testing.TB, rows int, do func(), kinds ...func(...[]byte) (*wire.Result, error)) time.Duration {
	ctx, stop := context.WithCancel(t.Context())
	go func() { defer stop(); do() }()
	var mu sync.Mutex
	var times []time.Duration
	var all errgroup.Group
	for i, tick := 0, time.Tick(2*time.Millisecond); i == 0 || ctx.Err() == nil; i++ {
		due := <-tick
		all.Go(func() error {
			_, err := kinds[i%len(kinds)](types.AppendInt64(nil, rand.Int64N(int64(rows))))
			mu.Lock()
			defer mu.Unlock()
			times = append(times, time.Since(due))
			return err
		})
	}
	if err := all.Wait(); err != nil {
		t.Error(err)
	}
	slices.Sort(times)
	return times[len(times)*99/100]
}

// diskRate is of writing one file and syncing it, in bytes a second. With a bound, each MiB is synced: the gentlest way to write at that rate.
func diskRate(t testing.TB, size uint64, bound float64) float64 {
	f, err := os.Create(filepath.Join(t.TempDir(), "probe"))
	block, _ := io.ReadAll(io.LimitReader(rand.NewChaCha8([32]byte{}), 1<<20))
	begun := time.Now()
	for done := uint64(0); done < size && err == nil; done += 1 << 20 {
		if _, err = f.Write(block); bound > 0 && err == nil {
			err = f.Sync()
			e2e.Pass(time.Duration(float64(done)/bound*float64(time.Second)) - time.Since(begun))
		}
	}
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		t.Error(err)
	}
	defer func() { _ = os.Remove(f.Name()) }()
	return float64(size) / time.Since(begun).Seconds()
}

// Three nodes are backed up, and the table restored under another name, beside requests. No row differs. From 1 GB on, both keep the requests' p99 within 1.3 times
// that without them, at half the disk's rate or more.
func BenchmarkBackupUnderLoad(b *testing.B) {
	size := testscale.Count[uint64](500e6, 500e6, 5e9) // on three replicas together; it needs four times that on disk
	disk, c, place, rows := diskRate(b, min(size, 1<<30), 0), e2e.StartCluster(b, 3), b.TempDir(), int(size/3/e2e.BulkRowBytes)+1
	n := c.Nodes[0]
	e2e.Exec(b, e2e.Dial(b, n), "CREATE KEYSPACE big"+e2e.SimpleRF3, "CREATE TABLE big.t (k bigint PRIMARY KEY, v blob)", "CREATE TABLE big.beside (k bigint PRIMARY KEY)")
	insert := e2e.AtQuorum(b, n, "INSERT INTO big.t (k, v) VALUES (?, ?)")
	e2e.ForBulkRows(b, rows, func(row [][]byte) error { _, err := insert(row...); return err })
	for _, m := range c.Nodes { // compactions of the load would flatter the ratio
		e2e.Operate(b, 0, "", "flush", e2e.HostFlag(m))
		if err := m.Await(b.Context(), func(api.Status) bool { return e2e.AnswerAt[api.Info](b, m, "/v1/node").Compactions == 0 }); err != nil {
			b.Fatal(err)
		}
	}
	alone := p99Beside(b, n, rows, func() { <-e2e.Deadline(b, 10*time.Second).Done() })
	b.Logf("alone: p99 %v; the disk writes %.0f MB/s", alone, disk/1e6)
	var plainRate float64
	plain := p99Beside(b, n, rows, func() { plainRate = diskRate(b, min(size, 2<<30), disk/2) })
	b.Logf("beside a plain file that is written at %.0f MB/s: p99 %v, %.2f times", plainRate/1e6, plain, float64(plain)/float64(alone))
	for _, args := range [][]string{{"backup", place}, {"restore", place, "big.t", "--as", "big.again"}} {
		var rate float64
		p99 := p99Beside(b, n, rows, func() {
			cmd, begun := exec.CommandContext(b.Context(), e2e.Binary(), append(args, n.Address, "--json", "--throttle", "0")...), time.Now()
			cmd.Stderr = b.Output()
			out, err := cmd.Output()
			var summary struct{ Bytes float64 }
			if err = errors.Join(err, json.Unmarshal(out, &summary)); err != nil {
				b.Error(err)
			}
			rate = summary.Bytes / time.Since(begun).Seconds()
		})
		ratio := float64(p99) / float64(alone)
		b.ReportMetric(ratio, args[0]+"-p99-ratio")
		b.ReportMetric(rate/1e6, args[0]+"-MB/s")
		if b.Logf("%s: p99 %v, %.2f times; %.0f MB/s, %.2f of the disk's", args[0], p99, ratio, rate/1e6, rate/disk); size >= 1e9 && (ratio > 1.3 || rate < disk/2) {
			missedTarget(b, "%s: want 1.3 times at most, and 0.5 of the disk's at least", args[0])
		}
	}
	read := e2e.AtQuorum(b, n, "SELECT v FROM big.again WHERE k = ?")
	e2e.ForBulkRows(b, rows, func(row [][]byte) error {
		res, err := read(row[0])
		if err == nil && (!res.Next() || !bytes.Equal(res.Row()[0], row[1])) {
			return errors.New("a row differs")
		}
		return err
	})
	if got := e2e.Replica(b, n, "big", "again").Rows; got != rows {
		b.Fatalf("%d rows were restored, want %d", got, rows)
	}
	b.Logf("0 of %d rows differ", rows)
}
