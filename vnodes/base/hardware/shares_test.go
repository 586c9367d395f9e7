package hardware

import (
	"fmt"
	"testing"
)

const gib = 1 << 30

func TestSharesOfMachines(t *testing.T) {
	for m, want := range map[Machine]string{
		{512 * mib, 1}:   "process 384, memtable 16, brake 64, compactions 1-1, readers 16, connections 1, repairs 1",
		{512 * mib, 128}: "process 384, memtable 16, brake 64, compactions 1-2, readers 32, connections 1, repairs 1",
		{8 * gib, 4}:     "process 7372, memtable 64, brake 64, compactions 1-3, readers 64, connections 1, repairs 1",
		{64 * gib, 16}:   "process 58982, memtable 128, brake 256, compactions 1-9, readers 256, connections 4, repairs 2",
		{512 * gib, 1}:   "process 471859, memtable 64, brake 64, compactions 1-1, readers 16, connections 1, repairs 1",
		{512 * gib, 128}: "process 471859, memtable 256, brake 512, compactions 4-65, readers 2048, connections 32, repairs 4",
	} {
		s := m.Shares()
		got := fmt.Sprintf("process %d, memtable %d, brake %d, compactions %d-%d, readers %d, connections %d, repairs %d",
			s.Process/mib, s.MemTable/mib, s.BrakeRate/mib, s.Compactions, s.MostCompactions, s.Readers,
			s.PeerConnections, s.Repairs)
		if got != want {
			t.Errorf("%d MiB, %d cores:\n got %s\nwant %s", m.Memory/mib, m.Cores, got, want)
		}
	}
}

func TestSharesFitTheMemory(t *testing.T) {
	for memory := int64(512 * mib); memory <= 512*gib; memory += 256 * mib {
		for cores := 1; cores <= 128; cores *= 2 {
			s := Machine{memory, cores}.Shares()
			sum := s.Store() + s.RowCache + s.ColumnarCache + s.SeriesHeads + s.Requests + s.ClientQueue + s.WriteQueue
			if memory >= 4*gib { // On a smaller machine these caches, which few workloads fill, are overcommitted.
				sum += s.PreparedCache + s.HeaderCache + 2*s.VectorCache
			}
			if sum >= memory {
				t.Fatalf("%d MiB, %d cores: the shares add up to %d MiB", memory/mib, cores, sum/mib)
			}
		}
	}
}
