package snapshot

import (
	"bytes"
	"testing"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestStateOmitsWhatOlderCommandsCannotDecode(t *testing.T) {
	state := func(building bool, reserved ...schema.Layer) *metalog.State {
		table := &schema.Table{Keyspace: "ks", Name: "t"}
		table.Constraints.ForeignKeys = []*schema.ForeignKey{{Name: "f", Building: building}}
		k := &schema.Keyspace{Name: "ks", Draft: &schema.Draft{Reserved: reserved}, Tables: schema.NewTableSet(table.Index())}
		return &metalog.State{Catalog: &schema.Catalog{Keyspaces: map[string]*schema.Keyspace{"ks": k}}}
	}
	busy := state(true, schema.Layer{To: 1})
	before := busy.Append(nil)
	if got, want := encodeState(busy), state(false).Append(nil); !bytes.Equal(got, want) {
		t.Errorf("the state is %q, want %q", got, want)
	}
	if !bytes.Equal(busy.Append(nil), before) {
		t.Error("the node's own state has changed")
	}
}

func TestStateOmitsTheClusterSecret(t *testing.T) {
	st := &metalog.State{Catalog: schema.Empty(), Version: 19, Secret: metalog.Secret{Epoch: 2, Keys: [][]byte{[]byte("secret")}}}
	want := (&metalog.State{Catalog: schema.Empty(), Version: 17}).Append(nil)
	if got := encodeState(st); !bytes.Equal(got, want) {
		t.Errorf("the state is %q, want %q", got, want)
	}
}
