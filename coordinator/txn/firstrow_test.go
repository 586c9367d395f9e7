package txn

import (
	"errors"
	"testing"

	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestARestartedRowSearchReadsOneLargerPage(t *testing.T) {
	p := &proposer{r: &ConditionalRequest{}, search: &rowSearch{after: &row.Position{Clustering: []byte("a")}}}
	var spec storeapi.ReadSpec
	list := promises{{Page: spec.PageOf(nil, nil)}}
	if _, err := p.pageOf(list, paxos.Ballot{Time: 1}); !errors.Is(err, errContended) {
		t.Fatalf("a commit between two pages gave %v, want a lost round", err)
	}
	if p.search.applyTo(&spec); spec.After != nil || spec.ByteLimit <= maxReadBytes || spec.WorkLimit <= maxReadWork {
		t.Errorf("got the read %+v, want a larger one from the start", spec)
	}
	if _, err := p.pageOf(list, paxos.Ballot{Time: 2}); err != nil {
		t.Errorf("a commit before the first page gave %v", err)
	}
}
