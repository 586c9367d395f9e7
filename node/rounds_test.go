package node

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// joined is closed when the node that logs to it has joined.
type joined struct{ done chan struct{} }

func (joined) Enabled(context.Context, slog.Level) bool { return true }
func (j joined) WithAttrs([]slog.Attr) slog.Handler     { return j }
func (j joined) WithGroup(string) slog.Handler          { return j }
func (j joined) Handle(_ context.Context, r slog.Record) error {
	r.Attrs(func(a slog.Attr) bool {
		if strings.HasSuffix(r.Message, "ring state changed") && a.Key == "to" && a.Value.String() == vnodes.StateNormal.String() {
			close(j.done)
		}
		return true
	})
	return nil
}

// Who takes a range over knows of its conditional writes what the old owner knew: what was promised there is promised here.
func TestAJoinerTakesRoundsOver(t *testing.T) {
	testscale.Require(t, testscale.CI)
	n := startAlone(t)
	columns := []schema.ColumnDef{{Name: "k", Type: "int", Kind: schema.PartitionKey}, {Name: "v", Type: "int", Kind: schema.Regular, Position: -1}}
	if _, _, err := n.cluster.ChangeSchema(t.Context(), &schema.Change{Op: schema.CreateTable, Keyspace: "k", Name: "t", ID: [16]byte{1}, Columns: columns}); err != nil {
		t.Fatal(err)
	}
	table, _ := n.cluster.View().Catalog.Table("k", "t")
	var tokens []vnodes.Token
	for i := range uint32(50) {
		key := binary.BigEndian.AppendUint32(nil, i)
		tokens = append(tokens, vnodes.PartitionToken(key))
		err := n.txn.Conditional(t.Context(), &txn.ConditionalRequest{
			Serial: consistency.Serial, Level: consistency.Quorum, Table: table, Spec: storeapi.ReadSpec{Storage: table.Storage, Token: tokens[i], Key: key, Now: 1},
			Decide: func(_ []byte, stamp int64) (*row.Mutation, error) {
				var b row.Builder
				b.Add(row.Cell{Column: row.Marker, Timestamp: stamp})
				return &row.Mutation{Storage: table.Storage, Token: tokens[i], Key: key, Rows: []row.Entry{{Clustering: []byte{}, Fragment: b.Append(nil)}}}, nil
			},
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	news := joined{make(chan struct{})}
	second := startOn(t, fmt.Sprintf("127.231.%d.2", 1+os.Getpid()%250), slog.New(news), n.Endpoints().Peer)
	<-news.done
	place, _, _ := second.cluster.View().Placement("k")
	owned, known := 0, map[string]bool{}
	for _, token := range tokens {
		if place.Replicas(token, nil).Contains(second.cluster.self) {
			owned++
		}
	}
	err := second.engine.ScanSystem(storeapi.TableEntry(table.Storage, ""), func(name string, _ []byte) bool {
		known[name[:len(name)-1]] = true
		return true
	})
	if err != nil || owned == 0 || len(known) != owned {
		t.Errorf("of %d partitions that it took over it knows %d, %v", owned, len(known), err)
	}
}
