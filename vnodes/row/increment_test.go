package row

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/vnodes"
)

// However increments are spread over leaders, and whatever the replicas have told each other meanwhile, in whatever order and how often, their merge has each increment once.
func TestCountingAddsUp(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		leaders := make([]Counting, 3)
		replicas := make([]View, len(leaders))
		for i := range leaders {
			leaders[i] = Counting{Host: vnodes.HostID{byte(i)}, Incarnation: 1}
		}
		want, now := int64(0), int64(100)
		for range rapid.IntRange(1, 30).Draw(r, "steps") {
			i := rapid.IntRange(0, len(leaders)-1).Draw(r, "leader")
			switch rapid.IntRange(0, 5).Draw(r, "what") {
			case 0: // what another replica has comes here
				replicas[i] = mustMerge(t, replicas[i], replicas[rapid.IntRange(0, len(leaders)-1).Draw(r, "from")])
			case 1: // a restart
				leaders[i].Incarnation++
			case 2: // a batch, which adds to one counter twice; clocks may stand still
				by := rapid.Int64().Draw(r, "by")
				want += by + 1
				replicas[i] = mustMerge(t, replicas[i], leaders[i].Append(nil, mustMerge(t, increments(1, by), increments(2, 1)), replicas[i], NoDeletion, now))
			default:
				by := rapid.Int64Range(-9, 9).Draw(r, "by")
				want, now = want+by, now+rapid.Int64Range(-3, 3).Draw(r, "tick")
				replicas[i] = mustMerge(t, replicas[i], leaders[i].Append(nil, increments(1, by), replicas[i], NoDeletion, now))
			}
		}
		all := View(mustMerge(t, replicas[0], replicas[1], replicas[2]))
		got := int64(0)
		if cell, ok := all.Find(7); ok {
			got = CounterSum(cell.Value)
		}
		if got != want {
			r.Fatalf("the counter is %d, want %d", got, want)
		}
	})
}

// increments is a fragment that adds to column 7.
func increments(number uint64, by int64) []byte {
	var b Builder
	b.Add(Cell{Column: 7, Kind: Counter, Value: AppendShard(nil, Increment(number, 50, by))})
	return b.Append(nil)
}

// A deletion covers all that the leader has, whatever clocks wrote it, and what is counted behind it begins at zero, also above a deletion of the partition.
func TestCountingAfterADeletion(t *testing.T) {
	c := Counting{Host: vnodes.HostID{1}, Incarnation: 1}
	ahead := Counting{Host: vnodes.HostID{2}, Incarnation: 1}
	held := mustMerge(t, c.Append(nil, increments(1, 5), nil, NoDeletion, 100), ahead.Append(nil, increments(1, 6), nil, NoDeletion, 900))
	var b Builder
	b.Add(Cell{Column: 7, Kind: ComplexTombstone, Timestamp: 50})
	for name, deletion := range map[string][]byte{"column": b.Append(nil), "row": deleted(50, nil)} {
		after := mustMerge(t, held, c.Append(nil, deletion, held, NoDeletion, 200))
		if cell, ok := View(after).Find(7); ok {
			t.Errorf("%s: %d is left", name, CounterSum(cell.Value))
		}
		again := mustMerge(t, after, c.Append(nil, increments(1, 3), after, NoDeletion, 201))
		if cell, ok := View(again).Find(7); !ok || CounterSum(cell.Value) != 3 {
			t.Errorf("%s: 3 were added, and the row is %s", name, viewString(again))
		}
	}
	if got := View(c.Append(nil, increments(1, 3), nil, 5000, 201)).MaxTimestamp(); got <= 5000 {
		t.Errorf("an increment is stamped %d, below the partition's deletion at 5000", got)
	}
}

// A restore merges shards from another time or table into a counter. Every increment must count once afterwards.
func TestCountingAroundARestore(t *testing.T) {
	now := int64(100)
	add := func(storage StorageID, held View, by int64) View {
		now++
		c := Counting{Host: vnodes.HostID{1}, Incarnation: 1, Storage: storage}
		return mustMerge(t, held, c.Append(nil, increments(1, by), held, NoDeletion, now))
	}
	first := add(1, nil, 1000)
	second := add(1, first, 500)
	old := Shard{Host: vnodes.HostID{1}, Incarnation: 1, Clock: 50, Sum: 1000} // as earlier releases wrote it
	var b Builder
	b.Add(Cell{Column: 7, Kind: Counter, Timestamp: old.Clock, Value: AppendShard(nil, old)})
	for _, c := range []struct {
		name   string
		row    View
		want   int64
		shards int
	}{
		{"truncated, or dropped and created", mustMerge(t, add(2, nil, 1), first), 1001, 2},
		{"restored twice", mustMerge(t, add(2, nil, 1), first, first), 1001, 2},
		{"counted on after the restore", add(2, mustMerge(t, add(2, nil, 1), first), 1), 1002, 2},
		{"deleted and purged", mustMerge(t, add(1, nil, 1), first), 1001, 2},
		{"deleted and purged, then counted on", add(1, mustMerge(t, add(1, nil, 1), first), 1), 1002, 2},
		{"restored as another table, then a later backup", mustMerge(t, add(2, first, 1), second), 1501, 2},
		{"restored over itself", mustMerge(t, second, first), 1500, 1},
		{"written by an earlier release", add(1, b.Append(nil), 1), 1001, 2},
	} {
		cell, _ := c.row.Find(7)
		if got := CounterSum(cell.Value); got != c.want || ShardCount(cell.Value) != c.shards {
			t.Errorf("%s: %d in %d shards, want %d in %d", c.name, got, ShardCount(cell.Value), c.want, c.shards)
		}
	}
}
