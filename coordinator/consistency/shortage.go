package consistency

// Shortage says why a consistency level could not be met even if all replicas were up. The zero value says that it could.
type Shortage struct {
	// TooFew is set if fewer replicas exist than the level requires. Replicas is then how many exist, in Datacenter if
	// the level counts only that one.
	TooFew     bool
	Replicas   int
	Datacenter string
	// Streaming is set if enough replicas will exist when the move that is under way has ended.
	Streaming bool
}

// Shortage explains a level that Available has found out of reach.
func (t *Tracker) Shortage() Shortage {
	var s Shortage
	moving, lasting := false, false
	for _, n := range t.needs {
		moving = moving || n.which == 1
		if n.members < n.required {
			s = Shortage{TooFew: true, Replicas: n.members, Datacenter: n.dc}
			lasting = lasting || n.which == 1
		}
	}
	s.Streaming = s.TooFew && moving && !lasting
	return s
}
