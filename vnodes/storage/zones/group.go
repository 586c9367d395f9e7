package zones

import (
	"bytes"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// maxJoinedBytes is the size from which a group is not joined with the next, so that a sweep can stop between them.
const maxJoinedBytes = 256 << 20

// Group is adjacent zones that are compacted together.
type Group struct {
	zones          []*zone
	Lower, Upper   []byte
	Bytes, Garbage int64
}

// Groups divides the zones where the SSTables of the last level end, because a compaction rewrites whole files.
func (zm *Map) Groups(files []pebble.SSTableInfo) (groups []Group) {
	zm.mu.Lock()
	defer zm.mu.Unlock()
	ended := true
	for i, z := range zm.mu.zones {
		if ended {
			groups = append(groups, Group{Lower: z.From})
		}
		g := &groups[len(groups)-1]
		g.extend(&Group{zones: []*zone{z}, Upper: zm.end(i), Bytes: z.bytes(), Garbage: z.Garbage})
		for ended = false; len(files) > 0 && bytes.Compare(files[0].Largest.UserKey, g.Upper) < 0; ended = true {
			files = files[1:]
		}
	}
	return groups
}

// Whole returns all zones as one group.
func (zm *Map) Whole() Group { return zm.Groups(nil)[0] }

func (g *Group) extend(next *Group) {
	g.zones, g.Upper = append(g.zones, next.zones...), next.Upper
	g.Bytes, g.Garbage = g.Bytes+next.Bytes, g.Garbage+next.Garbage
}

// HasMuchGarbage reports whether enough of the group is garbage to pay for a compaction.
func (g *Group) HasMuchGarbage(diskFull bool) bool {
	return g.Garbage > g.Bytes/worthwhileShare(diskFull)
}

// Worthwhile returns the groups that are worth a compaction, with neighbours joined. Each has at least
// some bytes of garbage.
func Worthwhile(groups []Group, diskFull bool, least int64) (joined []Group) {
	for i := range groups {
		g := &groups[i]
		if !g.HasMuchGarbage(diskFull) {
			continue
		}
		if last := len(joined) - 1; last < 0 || !bytes.Equal(joined[last].Upper, g.Lower) || joined[last].Bytes >= maxJoinedBytes {
			joined = append(joined, Group{Lower: g.Lower})
		}
		joined[len(joined)-1].extend(g)
	}
	return slices.DeleteFunc(joined, func(g Group) bool { return g.Garbage < least })
}

// SetGarbage divides the garbage of a group among its zones.
func (zm *Map) SetGarbage(g *Group, garbage int64) {
	zm.mu.Lock()
	defer zm.mu.Unlock()
	g.Garbage, zm.mu.changed = garbage, true
	for _, z := range g.zones {
		z.Garbage = garbage / int64(len(g.zones))
	}
}
