package query

import (
	"cmp"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// missed keeps which prepared statements clients have just asked for in vain. Each miss is kept for the connection and
// for its machine, because drivers may prepare again on another connection.
type missed struct {
	mu            sync.Mutex
	recent, older map[missKey]*miss
}

type missKey struct {
	client    string
	statement statementKey
}

type miss struct {
	id       [16]byte
	at       time.Time
	replaced atomic.Bool // the client has prepared the statement since, and got another id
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

// find returns a miss that has not expired, or nil. REQUIRES: mu is held.
func (m *missed) find(client string, statement statementKey) *miss {
	for _, misses := range [...]map[missKey]*miss{m.recent, m.older} {
		if found := misses[missKey{client, statement}]; found != nil && time.Since(found.at) < missedTime {
			return found
		}
	}
	return nil
}

// add records a miss. It reports whether the connection has kept the id although it was given another.
func (m *missed) add(client string, id [16]byte) (insists bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	key := keyOf(id)
	last := m.find(client, key)
	if m.recent == nil || len(m.recent) >= maxMissed {
		m.recent, m.older = map[missKey]*miss{}, m.recent
	}
	now := &miss{id: id, at: time.Now()}
	m.recent[missKey{client, key}], m.recent[missKey{machineOf(client), key}] = now, now
	return last != nil && last.id == id && last.replaced.Load()
}

// last returns a client's last miss of a statement, or nil.
func (m *missed) last(client string, statement statementKey) *miss {
	m.mu.Lock()
	defer m.mu.Unlock()
	return cmp.Or(m.find(client, statement), m.find(machineOf(client), statement))
}
