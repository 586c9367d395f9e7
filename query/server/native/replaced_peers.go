package native

import (
	"net/netip"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/wire"
)

// When gocql finds a new host id at a known address, it adds the new host and then removes the old one. Its policies
// compare hosts by address, so they lose both, and no event brings the host back. Its control connection therefore
// sees a replacement in two steps: system.peers lacks the node once, and NEW_NODE then makes gocql read it again.

// goDriver is part of the DRIVER_NAME of gocql and its forks, in lower case.
const goDriver = "gocql"

// shownPeers remembers the last list of peers that a connection has read.
type shownPeers struct {
	mu        sync.Mutex
	addresses map[string]string // by host id
}

// withhold removes the peers that have taken over the address of a former peer from a result, and returns their
// addresses. It leaves the results of other tables alone.
func (s *shownPeers) withhold(res *query.Result) (withheld []netip.Addr) {
	column := func(name string) int {
		return slices.IndexFunc(res.Columns, func(c query.ColumnSpec) bool {
			return c.Name == name && c.Keyspace == "system" && (c.Table == "peers" || c.Table == "peers_v2")
		})
	}
	id, address := column("host_id"), column("peer")
	if id < 0 || address < 0 || column("tokens") < 0 {
		return nil
	}
	rows, now, in := make([][][]byte, res.RowCount), map[string]string{}, wire.NewDecoder(res.Rows)
	for i := range rows {
		for range res.Columns {
			rows[i] = append(rows[i], in.Bytes())
		}
		now[string(rows[i][id])] = string(rows[i][address])
	}
	s.mu.Lock()
	before := s.addresses
	s.addresses = now
	s.mu.Unlock()
	vacated := map[string]bool{}
	for host, at := range before {
		vacated[at] = vacated[at] || now[host] != at
	}
	var kept []byte
	for _, row := range rows {
		at := string(row[address])
		if ip, ok := netip.AddrFromSlice(row[address]); ok && vacated[at] && before[string(row[id])] != at {
			withheld = append(withheld, ip)
			continue
		}
		for _, value := range row {
			kept = wire.AppendBytes(kept, value)
		}
	}
	res.Rows, res.RowCount = kept, len(rows)-len(withheld)
	return withheld
}

// stageReplacements applies withhold to a result for gocql's control connection. The driver ignores the address in a
// topology event, and reads the peers again only after it has applied this result.
func (c *conn) stageReplacements(res *query.Result) {
	if !c.gocql || c.events.Load()&eventBit(wire.EventTopology) == 0 {
		return
	}
	for _, ip := range c.peers.withhold(res) {
		c.sendEvent(&wire.Event{Type: wire.EventTopology, Change: string(NewNode), Address: netip.AddrPortFrom(ip, 0)})
	}
}
