package dynamodb

import (
	"bytes"
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/guardrails"
	"github.com/nodedb/nodedb/query/formats/attribute"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const slowRead = pageTime + time.Second

// slowReplica has the partitions a to z, and runs out of time behind each. The vowels have one item, the others none.
type slowReplica struct {
	exec.Cluster
	clustering []byte
}

func (slowReplica) Seconds() int64 { return 0 }

func (c slowReplica) Read(_ context.Context, r *coordinator.ReadRequest, done func([]byte, error)) {
	time.Sleep(slowRead)
	key, after := []byte("a"), []byte(nil)
	if at := r.Spec.After; at != nil {
		if key[0], after = at.Key[0], at.Clustering; at.Done {
			key[0]++
		}
	}
	var w row.PageWriter
	w.Reset(nil)
	if bytes.ContainsAny(key, "aeiou") && bytes.Compare(c.clustering, after) > 0 {
		var cells row.Builder
		cells.Reset()
		cells.Add(row.Cell{Column: row.Marker, Timestamp: 1})
		w.Partition(0, key, nil)
		w.Row(c.clustering, cells.Append(nil))
	}
	var stop *row.Position
	if key[0] < 'z' {
		stop = &row.Position{Key: key, Done: true}
	}
	done(w.Finish(stop), nil)
}

func TestSlowScanEndsPagesBetweenPartitions(t *testing.T) {
	for sortType, value := range map[string]string{"S": "x", "B": "x", "N": "\x00\x00\x00\x00\x07"} {
		synctest.Test(t, func(t *testing.T) {
			key := []schema.KeyAttribute{{Name: "p", Type: "S"}, {Name: "c", Type: sortType}}
			stored := &schema.Table{Clustering: []*schema.Column{{Type: key[1].ColumnType()}}}
			items := &table{Table: stored, item: &schema.Column{ID: 1}}
			items.own = &source{t: items, stored: stored, key: key, columns: key}
			clustering, err := stored.AppendClustering(nil, [][]byte{[]byte(value)})
			if err != nil {
				t.Fatal(err)
			}
			s := &Service{exec: exec.New(slowReplica{clustering: clustering}, exec.Options{Guardrails: new(guardrails.Settings)})}
			p, seen := pager{source: items.own, level: consistency.One, limit: math.MaxInt32}, ""
			for range 26 {
				begun := time.Now()
				err := p.read(t.Context(), s, func(at *row.Position, _ attribute.Value) { seen += string(at.Key) })
				if took := time.Since(begun); err != nil || took > 2*slowRead {
					t.Fatalf("%s: a page took %v: %v", sortType, took, err)
				}
				if p.lastKey == "" {
					break
				}
				after, err := p.positionOf(p.lastKey)
				if err != nil {
					t.Fatal(err)
				}
				p.spec.After = &after
			}
			if seen != "aeiou" || p.lastKey != "" {
				t.Errorf("%s: the scan returned %q, and stands at %q", sortType, seen, p.lastKey)
			}
		})
	}
}
