package replica

// window remembers which of a sender's last messages came.
type window struct {
	newest uint64
	used   uint64                  // counts.messages at the sender's last message
	came   [windowSize / 64]uint64 // a bit for each number up to newest
}

// windowSize is how many messages a window goes back: as many as a coordinator has in flight (coordinator.Options.MaxInFlight).
const windowSize = 16384

// first notes a message and reports whether it had not come before. One from before the window is taken for a copy.
func (w *window) first(number uint64) bool {
	if number > w.newest {
		for n := max(w.newest+1, number-min(number, windowSize-1)); n <= number; n++ {
			w.came[n/64%uint64(len(w.came))] &^= 1 << (n % 64)
		}
		w.newest = number
	}
	word, bit := &w.came[number/64%uint64(len(w.came))], uint64(1)<<(number%64)
	if w.newest-number >= windowSize || *word&bit != 0 {
		return false
	}
	*word |= bit
	return true
}

// first notes a message of a sender and reports whether it had not come before.
func (c *counts) first(sender, number uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := c.senders[sender]
	if w == nil {
		if c.senders == nil {
			c.senders = map[uint64]*window{}
		}
		if len(c.senders) >= maxSenders {
			delete(c.senders, c.longestSilent())
		}
		w = &window{}
		c.senders[sender] = w
	}
	c.messages++
	w.used = c.messages
	return w.first(number)
}

// longestSilent returns the sender whose last message is the oldest. REQUIRES: c.mu is held.
func (c *counts) longestSilent() (sender uint64) {
	oldest := c.messages
	for s, w := range c.senders {
		if w.used <= oldest {
			sender, oldest = s, w.used
		}
	}
	return sender
}
