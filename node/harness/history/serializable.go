package history

import (
	"fmt"
	"slices"
	"strings"
)

// listOp is one transaction, or single statement, that read some lists and appended its own number to some.
type listOp struct {
	cql          string
	begun, ended int // positions among all begins and ends; ended is 0 while it runs
	outcome      Outcome
	appends      []int      // keys
	reads        []listRead // before its own appends
}

// listRead says that the list of a key had a length.
type listRead struct{ key, length int }

// listHistory checks operations on append-only lists for strict serializability, by the method of Elle (Kingsbury and
// Alvaro, 2020). Every value is unique, so the longest read of a list is the order of its writes. That gives all
// dependencies between operations. Together with their order in real time they must not form a cycle.
type listHistory struct {
	ops     []listOp // an operation's index is the value that it appends
	longest [][]int  // by key
	ticks   int
}

// anomaly is a violation that concerns a key.
type anomaly struct {
	rule string
	key  int
	why  string
}

func (h *listHistory) begin(appends []int) (op int) {
	h.ticks++
	h.ops = append(h.ops, listOp{begun: h.ticks, outcome: Unknown, appends: appends})
	return len(h.ops) - 1
}

func (h *listHistory) end(op int, outcome Outcome) {
	h.ticks++
	h.ops[op].ended, h.ops[op].outcome = h.ticks, outcome
}

// read notes what an operation saw. All reads of a list must be prefixes of one another.
func (h *listHistory) read(op, key int, list []int) *anomaly {
	known := h.longest[key]
	if n := min(len(known), len(list)); !slices.Equal(known[:n], list[:n]) {
		return &anomaly{"diverged", key, fmt.Sprintf("one read saw %v, and another %v", known, list)}
	}
	if len(list) > len(known) {
		h.longest[key] = list
	}
	h.ops[op].reads = append(h.ops[op].reads, listRead{key, len(list)})
	return nil
}

// check returns the first anomaly. REQUIRES: every list was read after all writes had ended.
func (h *listHistory) check() *anomaly {
	if a := h.checkAtomic(); a != nil {
		return a
	}
	cycle := h.dependencies().cycle()
	if cycle == nil {
		return nil
	}
	var lines []string
	key := 0
	for _, op := range slices.DeleteFunc(cycle, func(node int) bool { return node >= len(h.ops) }) {
		o := &h.ops[op]
		lines = append(lines, fmt.Sprintf("  %d (%s, from %d to %d, read %v): %s", op, o.outcome, o.begun, o.ended, o.reads, o.cql))
		if len(o.reads) > 0 {
			key = o.reads[0].key
		}
	}
	return &anomaly{"cycle", key, "each of these must precede the next, and the last the first:\n" + strings.Join(lines, "\n")}
}

// checkAtomic checks that each operation's appends are all there once or all missing, as its outcome allows.
func (h *listHistory) checkAtomic() *anomaly {
	found := make([]int, len(h.ops))
	for key, list := range h.longest {
		for i, op := range list {
			switch {
			case op < 0 || op >= len(h.ops) || !slices.Contains(h.ops[op].appends, key):
				return &anomaly{"invented", key, fmt.Sprintf("nobody appended %d to %v", op, list)}
			case slices.Contains(list[:i], op):
				return &anomaly{"twice", key, fmt.Sprintf("%v has %d twice", list, op)}
			case h.ops[op].outcome == Refused:
				return &anomaly{"refused", key, fmt.Sprintf("%v has %d, of which nothing was to be written", list, op)}
			}
			found[op]++
		}
	}
	for op, o := range h.ops {
		if found[op] == len(o.appends) || found[op] == 0 && o.outcome != Done {
			continue
		}
		key := o.appends[slices.IndexFunc(o.appends, func(key int) bool { return !slices.Contains(h.longest[key], op) })]
		if found[op] > 0 {
			return &anomaly{"torn", key, fmt.Sprintf("%v lacks %d, which other lists have: %s", h.longest[key], op, o.cql)}
		}
		return &anomaly{"lost", key, fmt.Sprintf("%v lacks %d, which was acknowledged: %s", h.longest[key], op, o.cql)}
	}
	return nil
}

// graph lists, for each node, the nodes that must come before it.
type graph [][]int32

// dependencies has a node for each operation, followed by one for each moment.
func (h *listHistory) dependencies() graph {
	g := make(graph, len(h.ops)+h.ticks+1)
	precedes := func(a, b int) { g[b] = append(g[b], int32(a)) }
	moment := func(tick int) int { return len(h.ops) + tick }
	for tick := range h.ticks {
		precedes(moment(tick), moment(tick+1))
	}
	for _, list := range h.longest {
		for i := 1; i < len(list); i++ {
			precedes(list[i-1], list[i])
		}
	}
	for op, o := range h.ops {
		if precedes(moment(o.begun), op); o.outcome == Done {
			precedes(op, moment(o.ended))
		}
		for _, r := range o.reads {
			list := h.longest[r.key]
			if r.length > 0 {
				precedes(list[r.length-1], op)
			}
			if r.length < len(list) && list[r.length] != op {
				precedes(op, list[r.length])
			}
		}
	}
	return g
}

// cycle returns nodes of which each precedes the next and the last the first, or nil.
func (g graph) cycle() []int {
	const onPath, finished = 1, 2
	state, followed := make([]byte, len(g)), make([]int32, len(g))
	for start := range g {
		for path := []int{start}; len(path) > 0 && state[start] != finished; {
			node := path[len(path)-1]
			if state[node] = onPath; int(followed[node]) == len(g[node]) {
				state[node], path = finished, path[:len(path)-1]
				continue
			}
			next := int(g[node][followed[node]])
			followed[node]++
			if state[next] == onPath {
				path = path[slices.Index(path, next):]
				slices.Reverse(path)
				return path
			}
			if state[next] != finished {
				path = append(path, next)
			}
		}
	}
	return nil
}
