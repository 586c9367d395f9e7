package model

import (
	"maps"
	"slices"
)

// CounterColumn is the column of a counter table.
const CounterColumn = "n"

// Increment is one update of a counter.
type Increment struct {
	Key    Key
	Delta  int
	Unsure bool // the database may or may not have it
}

// Counters holds a counter table as a set of increments, each with an id of its own. A restore is then the union of two
// sets: an increment that both the table and the backup have counts once.
type Counters struct {
	increments map[int]Increment
	deleted    map[Key]bool
}

// Add applies an increment.
func (c *Counters) Add(id int, inc Increment) {
	if c.increments == nil {
		c.increments = map[int]Increment{}
	}
	if old, ok := c.increments[id]; !ok || old.Unsure {
		c.increments[id] = inc
	}
}

// Delete deletes a counter.
func (c *Counters) Delete(k Key) {
	if c.deleted == nil {
		c.deleted = map[Key]bool{}
	}
	c.deleted[k] = true
	maps.DeleteFunc(c.increments, func(_ int, inc Increment) bool { return inc.Key == k })
}

// Deleted reports whether a counter was ever deleted. Cassandra leaves undefined what later increments of it do.
func (c *Counters) Deleted(k Key) bool { return c.deleted[k] }

// Merge adds the increments of a copy. Those of a counter that either side has deleted may or may not count.
func (c *Counters) Merge(from *Counters) {
	for id, inc := range from.increments {
		c.Add(id, inc)
	}
	if c.deleted == nil {
		c.deleted = map[Key]bool{}
	}
	maps.Copy(c.deleted, from.deleted)
	c.doubt(c.Deleted)
}

// MayLose says that any increment may have been lost.
func (c *Counters) MayLose() { c.doubt(func(Key) bool { return true }) }

func (c *Counters) doubt(of func(Key) bool) {
	for id, inc := range c.increments {
		inc.Unsure = inc.Unsure || of(inc.Key)
		c.increments[id] = inc
	}
}

// Clone returns a copy.
func (c *Counters) Clone() Counters { return Counters{maps.Clone(c.increments), maps.Clone(c.deleted)} }

// Read returns the sums that a read may see.
func (c *Counters) Read() View {
	sums := map[Key][]int{}
	for _, inc := range c.increments {
		before := sums[inc.Key]
		if before == nil {
			before = []int{Null}
		}
		var after []int
		for _, sum := range before {
			if inc.Unsure {
				after = append(after, sum)
			}
			if sum == Null {
				sum = 0
			}
			after = append(after, sum+inc.Delta)
		}
		slices.Sort(after)
		sums[inc.Key] = slices.Compact(after)
	}
	view := View{}
	for k, values := range sums {
		view.allow(k, Cell{Column: CounterColumn}, values)
	}
	return view
}
