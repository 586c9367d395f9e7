package snapshot

import (
	"bytes"
	"testing"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestStateOmitsTheClusterSecret(t *testing.T) {
	st := &metalog.State{Catalog: schema.Empty(), Version: 19, Secret: metalog.Secret{Epoch: 2, Keys: [][]byte{[]byte("secret")}}}
	want := (&metalog.State{Catalog: schema.Empty(), Version: 19}).Append(nil)
	if got := encodeState(st); !bytes.Equal(got, want) {
		t.Errorf("the state is %q, want %q", got, want)
	}
}
