package resources

import "testing"

func TestOpenTablesFollowTheLimit(t *testing.T) {
	for limit, tables := range map[int]int{256: 64, 4096: 1000, 8000: 1000, 65536: 8192, 1 << 20: maxOpenTables} {
		f := share(limit)
		if f.Tables != tables {
			t.Errorf("a limit of %d allows %d open SSTables, want %d", limit, f.Tables, tables)
		}
		if f.clients < limit/2 || f.nodes <= f.clients || f.nodes+f.Tables >= limit {
			t.Errorf("a limit of %d is divided badly: %+v", limit, f)
		}
	}
}
