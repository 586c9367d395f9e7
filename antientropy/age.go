package antientropy

import "time"

// Age returns the time since the last successful repair of the range that has waited longest, of all ranges that this
// node shares with other replicas. A range that was never repaired with its current replicas counts from when this
// process learned of it. Age is 0 if there is nothing to repair.
func (r *Repairer) Age() (age time.Duration) {
	r.refresh()
	now := r.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, t := range r.mu.tasks {
		since := t.record.Agreed
		if since.IsZero() {
			since = t.adopted
		}
		age = max(age, now.Sub(since))
	}
	return age
}

// Lag returns the longest time that a range which this node drives has waited for its turn. Unlike Age, it doesn't grow
// while a replica is down, since a session that fails has had its turn.
func (r *Repairer) Lag() (lag time.Duration) {
	now := r.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, t := range r.mu.tasks {
		if t.mine {
			lag = max(lag, t.lag(now))
		}
	}
	return lag
}

func (t *task) lag(now time.Time) time.Duration {
	if last := t.last(); !last.IsZero() {
		return now.Sub(last)
	}
	return now.Sub(t.adopted)
}
