package vnodes

// Includes reports whether a list has the node with a host id.
func Includes(nodes []*Node, id HostID) bool { return contains(nodes, id) }

// Share returns the range's share of the ring, from 0 to 1.
func (r Range) Share() float64 { return float64(uint64(r.End)-uint64(r.Start)) / (1 << 63) / 2 }
