package hot

import (
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/pressure"
)

func TestACopyEndsWithItsTermItsEpochOrARevocation(t *testing.T) {
	var s copies
	at, h := pressure.Partition{Table: 1, Key: "k"}, new(hotCopy)
	s.mu.of = map[pressure.Partition]map[copyName]*hotCopy{at: {{}: h}}
	now := time.Now()
	page := &leasedPage{asked: now, epoch: 1, bytes: []byte("page")}
	s.fetched(h, page, false, nil)
	if h.read(1, now.Add(copyTerm-1)) != page {
		t.Fatal("a copy is not used within its term")
	}
	if h.read(1, now.Add(copyTerm)) != nil || h.read(2, now) != nil {
		t.Error("a copy is used after its term, or under a newer view")
	}
	s.drop(at)
	if h.read(1, now) != nil {
		t.Error("a revoked copy is used")
	}
	s.fetched(h, page, false, nil)
	if h.read(1, now) != nil || s.mu.bytes != 0 {
		t.Errorf("a fetch that began before the revocation is kept, with %d bytes", s.mu.bytes)
	}
}
