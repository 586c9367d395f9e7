package query

import (
	"iter"
	"net"
	"sync"
	"time"
)

// missed keeps which prepared statements clients have just asked for in vain. A client may have several ids for one
// statement, so the misses form a queue, and each PREPARE uses one up. The connections of a machine share the queue,
// because drivers may prepare again on another connection.
type missed struct {
	mu            sync.Mutex
	recent, older map[missKey][]*miss
	count         int // of the recent misses
}

type missKey struct {
	machine   string
	statement statementKey
}

type miss struct {
	client   string
	id       [16]byte
	at       time.Time
	used     bool // no connection can take it
	private  bool // only its own connection can take it
	replaced int  // how often the client has prepared the statement since, and got another id
}

const (
	maxMissed  = 16384 // beyond it the recent misses replace the older ones
	missedTime = time.Minute
)

func machineOf(client string) string {
	if host, _, err := net.SplitHostPort(client); err == nil {
		return host
	}
	return client
}

// queue visits the unexpired misses of a client's machine, the oldest first. REQUIRES: mu is held.
func (m *missed) queue(client string, statement statementKey) iter.Seq[*miss] {
	key, expired := missKey{machineOf(client), statement}, time.Now().Add(-missedTime)
	return func(yield func(*miss) bool) {
		for _, misses := range [...][]*miss{m.older[key], m.recent[key]} {
			for _, one := range misses {
				if one.at.After(expired) && !yield(one) {
					return
				}
			}
		}
	}
}

// add records a miss. It reports whether the connection has kept an id for other types although it was given another.
func (m *missed) add(s *Session, id [16]byte, retyped bool) (insists bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	client, replaced, allowed := s.Client, 0, 0
	if s.FixedColumns { // gocql takes the new id, but its other goroutines may have read the old one before
		allowed = 1
	}
	if retyped {
		for one := range m.queue(client, keyOf(id)) {
			if one.id == id && one.client == client {
				replaced = one.replaced
			}
		}
	}
	if insists = replaced > allowed; insists {
		replaced = 0
	}
	if m.recent == nil || m.count >= maxMissed {
		m.recent, m.older, m.count = map[missKey][]*miss{}, m.recent, 0
	}
	key := missKey{machineOf(client), keyOf(id)}
	m.recent[key] = append(m.recent[key], &miss{client: client, id: id, at: time.Now(), used: insists, replaced: replaced})
	m.count++
	return insists
}

// take uses up the connection's oldest miss of a statement, or else that of its machine. It returns nil if there is none.
func (m *missed) take(client string, statement statementKey) *miss {
	m.mu.Lock()
	defer m.mu.Unlock()
	var own, other *miss
	for one := range m.queue(client, statement) {
		switch {
		case one.used:
		case one.client == client:
			one.private = true // A driver may prepare once for many misses, and the rest must not go to another client.
			if own == nil {
				own, one.used = one, true
			}
		case other == nil && !one.private:
			other = one
		}
	}
	if own != nil || other == nil {
		return own
	}
	other.private = true
	return other
}

// renew forgets that a machine's clients have replaced an id, because one of them is given that id again.
func (m *missed) renew(client string, id [16]byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for one := range m.queue(client, keyOf(id)) {
		if one.id == id {
			one.replaced = 0
		}
	}
}

// replace records that a client has got another id than that of its miss.
func (m *missed) replace(wanted *miss) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for one := range m.queue(wanted.client, keyOf(wanted.id)) {
		if one.id == wanted.id && one.client == wanted.client {
			one.replaced++
		}
	}
}
