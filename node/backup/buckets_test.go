package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/credentials"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

const testObjects = 12

func testContent(version int) string { return strings.Repeat(fmt.Sprintf("%4d", version), 64) }

// createBucket creates the bucket pics, with one replica, and returns a store whose chunks are tiny.
func (c *cluster) createBucket(options ...string) *objectstore.Store {
	s := objectstore.New(objectstore.Options{
		Executor: c.node.Engine().Executor(), ChunkBytes: 64, Logger: slog.New(slog.DiscardHandler), Metrics: metrics.NewRegistry(),
		Collects: func(*schema.Table, vnodes.Token) bool { return true },
		NewID:    func() (id [16]byte) { _, _ = rand.Read(id[:]); return id },
	})
	records, chunks := s.Definitions("pics")
	c.exec(strings.Replace(oneReplica, "ks", "s3", 1), cql.Format(records)+strings.Join(options, ""),
		cql.Format(chunks)+strings.Join(options, ""))
	return s
}

func putObject(ctx context.Context, s *objectstore.Store, key string, body io.Reader) error {
	b, err := s.Bucket("pics")
	if err != nil {
		return err
	}
	content, err := b.Stage(ctx, key, body, -1)
	if err == nil {
		err = b.Put(ctx, &objectstore.Record{}, content, nil)
	}
	content.Close(ctx)
	return err
}

// putVersion overwrites all objects.
func (c *cluster) putVersion(s *objectstore.Store, version int) {
	for i := range testObjects {
		if err := putObject(c.Context(), s, fmt.Sprint(i), strings.NewReader(testContent(version))); err != nil {
			c.Error(err)
		}
	}
}

func (c *cluster) readObject(s *objectstore.Store, bucket, key string) string {
	c.Helper()
	b, err := s.Bucket(bucket)
	must(c.T, err)
	object, err := b.Get(c.Context(), key)
	if object == nil || err != nil {
		c.Fatalf("the object %s of %s: %v, %v", key, bucket, object, err)
	}
	r := b.NewReader(c.Context(), object, 0, object.Size)
	defer r.Close()
	data, err := io.ReadAll(r)
	must(c.T, err)
	return string(data)
}

// spreadSnapshots lets the nodes take their snapshots one at a time, and calls a function after each.
type spreadSnapshots struct {
	http.Transport
	mu    sync.Mutex
	after func()
}

func (s *spreadSnapshots) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.HasSuffix(r.URL.Path, "/take") {
		s.mu.Lock()
		defer s.mu.Unlock()
		defer s.after()
	}
	return s.Transport.RoundTrip(r)
}

// ageGarbage makes the garbage of the bucket due for collection.
func (c *cluster) ageGarbage() {
	garbage, err := c.query("SELECT shard, key, id FROM s3.pics WHERE kind = 'garbage' ALLOW FILTERING")
	must(c.T, err)
	in := wire.NewDecoder(garbage.Rows)
	for range garbage.RowCount {
		c.exec(fmt.Sprintf("UPDATE s3.pics SET modified = 0 WHERE shard = %d AND kind = 'garbage' AND key = '%s' "+
			"AND id = '%s' AND number = 0 IF EXISTS", types.Int32(in.Bytes()), in.Bytes(), in.Bytes()))
	}
}

// All objects are overwritten between any two snapshots, while older versions are collected.
func TestBackupOfABucketThatChanges(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	nodes := nodetest.Start(t, nodetest.Nodes(2)).Nodes
	c := &cluster{t, nodes[0]}
	s := c.createBucket()
	c.putVersion(s, 0)
	c.putVersion(s, 1)
	c.ageGarbage()

	ctx, stop := context.WithCancel(t.Context())
	var collector sync.WaitGroup
	defer collector.Wait()
	defer stop()
	version := 1
	transport := &spreadSnapshots{after: func() {
		if version++; version == 2 {
			collector.Go(func() { s.Run(ctx, 20*time.Millisecond) })
		}
		c.putVersion(s, version)
	}}
	defer transport.CloseIdleConnections()
	n := remote.New(c.node.Endpoints().HTTP, 0, credentials.Me{}, &http.Client{Transport: transport})
	d, err := OpenDestination(t.TempDir())
	must(t, err)
	for _, bucket := range []string{"first", "second"} { // the second backup reuses files
		begun := version
		taken, err := d.Take(t.Context(), n, TakeOptions{Tables: []string{"s3.pics"}})
		must(t, err)
		if taken.Nodes != len(nodes) {
			t.Errorf("the backup counts %d nodes", taken.Nodes)
		}
		_, err = c.restoreTo(d, "", "s3."+bucket, "s3.pics")
		must(t, err)
		for i := range testObjects {
			if got := c.readObject(s, bucket, fmt.Sprint(i)); got != testContent(begun) && got != testContent(begun+1) {
				t.Errorf("the backup began at version %d, and has %q", begun, got)
			}
		}
	}
	left, err := remote.Get[api.Snapshots](t.Context(), n, "/v1/snapshots")
	if err != nil || len(left.Snapshots) > 0 {
		t.Errorf("%d snapshots are left: %v", len(left.Snapshots), err)
	}
}

// pause is an empty reader that calls a function.
type pause func()

func (p pause) Read([]byte) (int, error) {
	p()
	return 0, io.EOF
}

func TestRestoreOfABucketToATime(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c := startCluster(t)
	s := c.createBucket()
	d, err := OpenDestination(t.TempDir())
	must(t, err)
	backUp := func() {
		_, err := d.Take(t.Context(), c.remote(), TakeOptions{})
		must(t, err)
	}
	c.exec("ALTER TABLE s3.pics" + withLog)
	c.putVersion(s, 1)
	backUp()
	_, err = c.restoreTo(d, "latest", "s3.refused", "s3.pics")
	wantError(t, err, "Nothing was written", "s3.pics is an S3 bucket", "a change log on both tables")

	// The later chunks of this upload are written after the backup, with a timestamp from before it.
	c.exec("ALTER TABLE s3.pics__chunks" + withLog)
	slow := io.MultiReader(strings.NewReader(testContent(7)), pause(backUp), strings.NewReader(testContent(8)))
	must(t, putObject(t.Context(), s, "slow", slow))
	c.putVersion(s, 2)
	at := nowText()
	c.putVersion(s, 3)
	c.archive(d)
	restored, err := c.restoreTo(d, at, "s3.then", "s3.pics")
	must(t, err)
	if whole := fmt.Sprintf("All %d objects in s3.then are whole.", testObjects+1); !slices.Contains(restored.Notes, whole) {
		t.Errorf("the notes are %q", restored.Notes)
	}
	if got := c.readObject(s, "then", "0") + c.readObject(s, "then", "slow"); got != testContent(2)+testContent(7)+testContent(8) {
		t.Errorf("the objects are %q", got)
	}
}

func (c *cluster) undo(table, from string) string {
	c.Helper()
	body, err := c.remote().Open(c.Context(), http.MethodPost, "/v1/undo/"+table, fmt.Appendf(nil, `{"from": %q}`, from))
	must(c.T, err)
	report, err := io.ReadAll(body)
	must(c.T, errors.Join(err, body.Close()))
	return string(report)
}

func TestUndoLeavesObjectsWhole(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c := startCluster(t)
	s := c.createBucket(" AND history = '1d'")
	wantVersion := func(version int, report, want string) {
		t.Helper()
		if got := c.readObject(s, "pics", "0"); got != testContent(version) || !strings.Contains(report, want) {
			t.Fatalf("the object is %.4q, want %d, after an undo that should report %q: %s", got, version, want, report)
		}
	}
	overwrite := func(version int) (from string) {
		from = nowText()
		must(t, putObject(t.Context(), s, "0", strings.NewReader(testContent(version))))
		return from
	}
	overwrite(1)
	wantVersion(1, c.undo("s3.pics", overwrite(2)), `"skipped":0`)

	from := overwrite(3)
	wantVersion(3, c.undo("s3.pics__chunks", from), "an object may need this chunk")
	c.ageGarbage()
	for range 2 { // the first undo must leave the records that tell of the collection
		wantVersion(3, c.undo("s3.pics", from), "no longer kept")
	}

	c.exec("TRUNCATE s3.pics__chunks") // as a collection that has finished
	wantVersion(4, c.undo("s3.pics", overwrite(4)), "no longer kept")
}

// The stored object has no tombstones for its nulls, as after their purge.
func TestMergeDoesNotMixVersionsOfAnObject(t *testing.T) {
	t.Parallel()
	c, old, newer := startCluster(t), t.TempDir(), t.TempDir()
	s := c.createBucket()
	must(t, putObject(t.Context(), s, "0", strings.NewReader(testContent(1))))
	c.mustCommand("backup", old)
	shard := types.Int32(c.value("SELECT shard FROM s3.pics"))
	c.exec("TRUNCATE s3.pics", fmt.Sprintf("UPDATE s3.pics SET size = 3, version = 0x01, data = 0x6e6577 "+
		"WHERE shard = %d AND kind = 'object' AND key = '0' AND id = '' AND number = 0", shard))
	c.mustCommand("backup", newer)
	for _, places := range [][]string{{newer, old}, {old, newer}} {
		c.exec("TRUNCATE s3.pics")
		for _, place := range places {
			c.mustCommand("restore", "--merge", place)
		}
		if got := c.readObject(s, "pics", "0"); got != "new" {
			t.Errorf("the object is %q", got)
		}
	}
}

// wantOnlyTheObjectsChunks collects all garbage of the bucket, whose one object is 0.
func (c *cluster) wantOnlyTheObjectsChunks(s *objectstore.Store, version int) {
	c.Helper()
	c.ageGarbage()
	ctx, stop := context.WithCancel(c.Context())
	var collector sync.WaitGroup
	defer collector.Wait()
	defer stop()
	collector.Go(func() { s.Run(ctx, 10*time.Millisecond) })
	c.await("the collection", func() bool {
		return c.number("SELECT count(*) FROM s3.pics WHERE kind = 'garbage' ALLOW FILTERING") == 0
	})
	c.wantRows("s3.pics__chunks", int64(len(testContent(version))/64))
	if got := c.readObject(s, "pics", "0"); got != testContent(version) {
		c.Errorf("the object is %.4q, want %d", got, version)
	}
}

func TestMergeLeavesNoChunkWithoutARecord(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c, old, newer := startCluster(t), t.TempDir(), t.TempDir()
	s := c.createBucket()
	truncate := func() { c.exec("TRUNCATE s3.pics", "TRUNCATE s3.pics__chunks") }
	for _, key := range []string{"0", "deleted"} {
		must(t, putObject(t.Context(), s, key, strings.NewReader(testContent(1))))
	}
	c.mustCommand("backup", old)
	truncate()
	for _, key := range []string{"0", "deleted"} {
		must(t, putObject(t.Context(), s, key, strings.NewReader(testContent(2))))
	}
	b, err := s.Bucket("pics")
	must(t, err)
	must(t, b.Delete(t.Context(), "deleted", nil))
	c.mustCommand("backup", newer)
	for _, places := range [][]string{{newer, old}, {old, newer}} {
		truncate()
		for _, place := range places {
			c.mustCommand("restore", "--merge", place)
		}
		c.wantOnlyTheObjectsChunks(s, 2)
	}
}

func TestUndoLeavesNoChunkWithoutARecord(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	s := c.createBucket(" AND history = '1d'")
	must(t, putObject(t.Context(), s, "0", strings.NewReader(testContent(1))))
	from := nowText()
	for version, key := range []string{"0", "0", "new"} {
		must(t, putObject(t.Context(), s, key, strings.NewReader(testContent(2+version))))
	}
	c.undo("s3.pics", from)
	c.wantOnlyTheObjectsChunks(s, 1)
}
