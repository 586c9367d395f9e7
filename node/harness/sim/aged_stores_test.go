package sim

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/harness/damage"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// This file ages the clusters of TestDamageOnAgedStores, and keeps the model of their rows.

// agedShape is a kind of cluster. Each is aged once in a process.
type agedShape struct {
	nodes   int
	leastRF int
	blobs   bool // on machines with odd numbers
}

var agedShapes = []agedShape{{1, 1, false}, {2, 2, false}, {3, 2, false}, {1, 1, true}, {2, 1, true}, {3, 1, true}}

// agedTable is a table with the columns p, c, g and pad. Every write sets a whole row, with a pad of its own.
type agedTable struct {
	name              string
	partitions, width int // of its first rows
	padBytes          int
	purges            bool   // it has no grace
	index             string // on g: "local" or "global"
	sql               bool   // p alone is the key, and c is 0
}

const (
	agedParents  = "shop.parents"  // g is unique
	agedChildren = "shop.children" // g refers to a parent
	agedGroups   = 3               // values of g in the other tables

	// A partition of two.wide is so large that a range deletion purges it.
	largePartition, largeRows = 100, 7
)

// agedTables are in keyspaces with a replica on every node (most), on two nodes (two), and on leastRF nodes (least).
var agedTables = []agedTable{
	{name: "most.narrow", partitions: 120, width: 1, padBytes: 240, purges: true},
	{name: "least.cold", partitions: 40, width: 1, padBytes: 240}, // no small file has its rows
	{name: "two.wide", partitions: 8, width: 18, padBytes: 240, purges: true},
	{name: "least.local", partitions: 20, width: 4, padBytes: 180, index: "local"},
	{name: "most.global", partitions: 12, width: 3, padBytes: 300, index: "global"},
	{name: agedParents, partitions: 16, width: 1, padBytes: 750, sql: true},
	{name: agedChildren, partitions: 20, width: 1, padBytes: 450, sql: true},
}

func (t agedTable) statement(format string, args ...any) string {
	if t.sql {
		format = chooseSQL + format
	}
	return fmt.Sprintf(format, args...)
}

type agedRowID struct {
	table string
	p, c  int
}

// agedRow is a row of the model.
type agedRow struct {
	key, header string // in the store
	replicas    []int
	writes      []agedWrite // oldest first
}

type agedWrite struct {
	value   string // "g|pad", or "" for a deletion
	holders []int  // the machines that got the write
}

// agedImage is a stopped cluster.
type agedImage struct {
	at      time.Time
	disks   []*disk.MemFS
	layouts [][]*damage.Layout
	rows    map[agedRowID]agedRow
}

// agedImages has a cluster after a clean stop, and after further writes and a kill.
type agedImages struct{ stopped, killed *agedImage }

// agedCluster is a cluster with its model.
type agedCluster struct {
	story
	shape  agedShape
	random *rand.Rand
	rows   map[agedRowID]agedRow
	batch  []string // writes that are not sent yet
}

// tellAged runs events on machines that are off. They have the disks of an image, or empty ones if it is nil.
func tellAged(t *testing.T, shape agedShape, seed uint64, from *agedImage, events func(*agedCluster)) {
	defer runtime.GC()
	synctest.Test(t, func(t *testing.T) {
		if from != nil {
			time.Sleep(time.Until(from.at) + time.Second)
		}
		f := &family{name: "aged", faults: func(*rand.Rand, *conf) []*fault { return nil }}
		f.shape = func(_ *rand.Rand, c *conf) {
			onlyReads(c)
			c.nodes, c.purge, c.net.MaxDelay = shape.nodes, time.Second, 500*time.Microsecond
			c.write, c.read, c.scan = time.Second, 2*time.Second, 2*time.Second
		}
		w := newWorld(scenario{seed: seed, short: true, family: f}, true)
		w.conf.sync, w.history.omitsMessages = "batch", true
		w.configure = func(_ *machine, c *config.Config) { c.EncryptionKeyFile = "" }
		if shape.blobs {
			w.blobBytes = 128
		}
		a := &agedCluster{story: story{w, t}, shape: shape, random: w.rand("aged"), rows: map[agedRowID]agedRow{}}
		defer func() {
			w.end()
			for _, why := range w.mu.failures {
				t.Error(why)
			}
			if *traced != "" {
				a.succeed(w.history.save(*traced))
			}
		}()
		if from != nil {
			a.rows = maps.Clone(from.rows)
			for i, m := range w.machines {
				m.disk.mu.mem = a.clone(from.disks[i])
			}
		}
		events(a)
	})
}

func (a *agedCluster) clone(fs *disk.MemFS) *disk.MemFS {
	clone, err := disk.Cut{Keep: 100}.Clone(fs)
	a.succeed(err)
	return clone
}

func (a *agedCluster) layoutsOf(m *machine) []*damage.Layout {
	layouts, err := damage.Layouts(a.clone(m.disk.mu.mem), "/data")
	a.succeed(err)
	return layouts
}

// age leaves large SSTables on the last level, and small ones with purges and other changes above them.
func age(t *testing.T, shape agedShape) (images agedImages) {
	tellAged(t, shape, 0, nil, func(a *agedCluster) {
		a.allOn()
		a.createTables()
		a.load()
		a.changeAndPurge(0)
		for _, m := range a.machines {
			a.mustPost(m.i, "/v1/flush")
			a.mustPost(m.i, "/v1/compact")
		}
		a.changeAndPurge(1)
		a.writeToOneReplica()
		for _, m := range a.machines {
			a.succeed(m.off())
		}
		images.stopped = a.image()
		a.startAndWrite()
		for _, m := range a.machines {
			m.crash(disk.Cut{Keep: 100})
		}
		images.killed = a.image()
	})
	return images
}

func (a *agedCluster) changeAndPurge(round int) {
	since := time.Now()
	a.change(round)
	a.await(quietBound, "purged", func() string {
		for _, t := range a.machines[0].alive().running().Space(a.t.Context()).Tables {
			for _, n := range t.Nodes {
				if t.Grace == 0 && (t.WaitsFor != "" || n.WaitingBytes > 0 || t.Purged == nil || t.Purged.Before(since)) {
					return fmt.Sprintf("%+v", t)
				}
			}
		}
		return ""
	})
	time.Sleep(5 * a.conf.purge) // for the sweeps
}

// startAndWrite leaves unflushed writes.
func (a *agedCluster) startAndWrite() {
	a.allOn()
	time.Sleep(5 * time.Second) // a clock restarts at its ceiling, so until now a later write could get an earlier timestamp
	a.change(2)
	a.writeToOneReplica()
}

func (a *agedCluster) createTables() {
	const keyspace = "CREATE KEYSPACE %s WITH replication = {'class': 'SimpleStrategy', 'replication_factor': %d}"
	a.must(consistency.All, fmt.Sprintf(keyspace, "most", a.shape.nodes))
	a.must(consistency.All, fmt.Sprintf(keyspace, "two", min(2, a.shape.nodes)))
	a.must(consistency.All, fmt.Sprintf(keyspace, "least", a.shape.leastRF))
	for _, t := range agedTables {
		if t.sql {
			continue
		}
		create := "CREATE TABLE " + t.name + " (p int, c int, g int, pad text, PRIMARY KEY (p, c))"
		if t.purges {
			create += " WITH gc_grace_seconds = 0"
		}
		a.must(consistency.All, create)
	}
	a.play(`CREATE INDEX ON least.local (g)
		CREATE INDEX ON most.global (g) USING 'global'
		SQL: CREATE DATABASE shop
		SQL: CREATE TABLE shop.parents (p int PRIMARY KEY, c int, g int UNIQUE, pad text)
		SQL: CREATE TABLE shop.children (p int PRIMARY KEY, c int, g int REFERENCES shop.parents, pad text)`)
	a.await(quietBound, "quiet", a.unquiet)
}

func (a *agedCluster) load() {
	for _, t := range agedTables {
		for n := range t.partitions * t.width {
			g := n % agedGroups
			if t.sql {
				g = n
			}
			if t.name == agedChildren {
				g = 3 + n%13 // change deletes the first three parents
			}
			a.put(t, n/t.width, n%t.width, g)
		}
		a.send()
	}
	if a.shape.blobs {
		return
	}
	t, pad := agedTables[2], strings.Repeat("x", 100<<10)
	for c := range largeRows {
		a.record(t, largePartition, c, "0|"+pad, nil)
		a.queue(t, t.statement("INSERT INTO %s (p, c, g, pad) VALUES (%d, %d, 0, '%s')", t.name, largePartition, c, pad))
		a.send()
	}
}

// change overwrites, adds and deletes rows. round is 0, 1 or 2.
func (a *agedCluster) change(round int) {
	if round == 1 {
		a.remove(agedTables[2], largePartition, 0, largeRows, "")
	}
	for _, t := range agedTables {
		added := t.partitions + round
		switch t.name {
		case "least.cold":
		case agedParents: // a unique value moves to another row
			a.remove(t, round, 0, 0, "")
			a.put(t, 5+round, 0, 100+round)
			a.put(t, added, 0, 5+round)
		case agedChildren:
			a.remove(t, round, 0, 0, "")
			a.put(t, added, 0, 16+round)
		default:
			for _, n := range a.random.Perm(t.partitions * t.width)[:t.partitions*t.width/[]int{8, 4, 16}[round]] {
				a.put(t, n/t.width, n%t.width, a.random.IntN(agedGroups))
			}
			a.put(t, added, 0, 0)
			a.send()
			for range max(1, t.partitions/20) {
				p, c := a.random.Perm(t.partitions), a.random.IntN(t.width)
				a.remove(t, p[0], 0, t.width, "")
				a.remove(t, p[1], c, c, fmt.Sprintf(" AND c = %d", c))
				a.remove(t, p[2], c, c+5, fmt.Sprintf(" AND c >= %d AND c <= %d", c, c+5))
			}
			a.send()
		}
	}
	a.must(consistency.All, a.insertion(agedTables[0], 500+round, 0, 0, nil)+" IF NOT EXISTS")
	time.Sleep(100 * time.Millisecond) // for the replicas beyond a quorum
}

// writeToOneReplica overwrites and adds rows while the other replicas miss the writes. There is no room for hints.
func (a *agedCluster) writeToOneReplica() {
	for n := range 9 {
		t := agedTables[[]int{0, 2, 3}[n%3]]
		p, c := a.random.IntN(t.partitions*3/2), a.random.IntN(t.width)
		holder := pick(a.random, a.locate(t, p, c).replicas...)
		for _, m := range a.machines {
			if m.i != holder {
				a.net.Deafen(ip(m.i), rpc.VerbWrite)
			}
		}
		a.succeed(a.through(holder, consistency.One, a.insertion(t, p, c, n%agedGroups, []int{holder})).Err)
		time.Sleep(10 * time.Millisecond)
		a.net.HealAll()
	}
}

// locate returns a row of the model, which may have no writes yet. vnodes/storage/keys/keys.go describes the keys.
func (a *agedCluster) locate(t agedTable, p, c int) agedRow {
	r, ok := a.rows[agedRowID{t.name, p, c}]
	if ok {
		return r
	}
	state := a.machines[0].alive().running().MetadataState()
	keyspace, name, _ := strings.Cut(t.name, ".")
	table, _ := state.Catalog.Table(keyspace, name)
	partition, err := table.PartitionKeyOf([][]byte{binary.BigEndian.AppendUint32(nil, uint32(p))})
	a.succeed(err)
	var clustering []byte
	if !t.sql {
		clustering, err = table.AppendClustering(nil, [][]byte{binary.BigEndian.AppendUint32(nil, uint32(c))})
		a.succeed(err)
	}
	token := table.Token(partition)
	prefix := binary.BigEndian.AppendUint32(nil, uint32(table.Storage))
	prefix = binary.BigEndian.AppendUint64(prefix, uint64(token)^1<<63)
	prefix = append(prefix, bytes.ReplaceAll(partition, []byte{0}, []byte{0, 0xff})...)
	r.header, r.key = string(prefix)+"\x00\x01\x01", string(prefix)+"\x00\x01\x02"+string(clustering)
	for _, n := range state.Ring.Place(state.Catalog.ReplicationOf(table, state.Ring)).Replicas(token, partition).Old {
		i := slices.IndexFunc(a.machines, func(m *machine) bool { return strings.HasPrefix(n.Address, ip(m.i)) })
		r.replicas = append(r.replicas, i+1)
	}
	return r
}

// record adds a write to the model. Without holders, all replicas get it.
func (a *agedCluster) record(t agedTable, p, c int, value string, holders []int) {
	r := a.locate(t, p, c)
	if holders == nil {
		holders = r.replicas
	}
	r.writes = append(slices.Clip(r.writes), agedWrite{value, holders}) // an image shares the array
	a.rows[agedRowID{t.name, p, c}] = r
}

// insertion records a write, and returns its statement.
func (a *agedCluster) insertion(t agedTable, p, c, g int, holders []int) string {
	var noise []byte
	for len(noise) < t.padBytes*3/4 {
		noise = binary.BigEndian.AppendUint64(noise, a.random.Uint64())
	}
	pad := base64.RawStdEncoding.EncodeToString(noise)
	_, exists := a.rows[agedRowID{t.name, p, c}]
	a.record(t, p, c, fmt.Sprintf("%d|%s", g, pad), holders)
	if t.sql && exists {
		return t.statement("UPDATE %s SET c = 0, g = %d, pad = '%s' WHERE p = %d", t.name, g, pad, p)
	}
	return t.statement("INSERT INTO %s (p, c, g, pad) VALUES (%d, %d, %d, '%s')", t.name, p, c, g, pad)
}

func (a *agedCluster) put(t agedTable, p, c, g int) { a.queue(t, a.insertion(t, p, c, g, nil)) }

// remove deletes the rows of a partition from first to last, which a restriction selects.
func (a *agedCluster) remove(t agedTable, p, first, last int, restriction string) {
	for c := first; c <= last; c++ {
		if _, ok := a.rows[agedRowID{t.name, p, c}]; ok {
			a.record(t, p, c, "", nil)
		}
	}
	a.queue(t, t.statement("DELETE FROM %s WHERE p = %d%s", t.name, p, restriction))
}

func (a *agedCluster) queue(t agedTable, statement string) {
	if t.sql {
		a.must(consistency.Quorum, statement)
	} else if a.batch = append(a.batch, statement); len(a.batch) == 20 {
		a.send()
	}
}

func (a *agedCluster) send() {
	if a.batch != nil {
		a.must(consistency.All, "BEGIN UNLOGGED BATCH "+strings.Join(a.batch, "; ")+" APPLY BATCH")
	}
	a.batch = nil
	time.Sleep(time.Millisecond)
}

// image copies the disks, and checks that they are aged, and that the model knows their keys.
func (a *agedCluster) image() *agedImage {
	image := &agedImage{at: time.Now(), rows: maps.Clone(a.rows)}
	for _, m := range a.machines {
		layouts := a.layoutsOf(m)
		image.disks, image.layouts = append(image.disks, a.clone(m.disk.mu.mem)), append(image.layouts, layouts)
		entries, rangeDeletions := map[string]int{}, false
		for _, l := range layouts {
			for _, b := range l.Blocks {
				rangeDeletions = rangeDeletions || holdsRows(l) && b.Deletions != nil
				for _, key := range b.Keys {
					if l.Kind != damage.Blob {
						entries[key]++
					}
				}
			}
		}
		large := a.rows[agedRowID{agedTables[2].name, largePartition, 0}]
		if slices.Contains(large.replicas, m.i) && !rangeDeletions {
			a.t.Errorf("machine %d has no range deletion in an SSTable", m.i)
		}
		purgesAbove := false
		for id, r := range a.rows {
			last := r.writes[len(r.writes)-1]
			if last.value != "" && len(r.writes) == 1 && slices.Contains(last.holders, m.i) != (entries[r.key] > 0) {
				a.t.Errorf("machine %d has %d entries of %v, whose holders are %v", m.i, entries[r.key], id, last.holders)
			}
			// Only a purge gives a row of a deleted partition a second entry.
			purgesAbove = purgesAbove || last.value == "" && len(r.writes) == 2 && entries[r.header] > 0 && entries[r.key] > 1
		}
		if !purgesAbove {
			a.t.Errorf("machine %d has no purge in a file above its rows", m.i)
		}
	}
	return image
}
