package rpc

import (
	"maps"
	"sync"
	"sync/atomic"
	"unicode/utf8"
)

// Stats counts what a transport did since it was started.
type Stats struct {
	Calls      atomic.Int64 // sent, or queued for a dial
	TimedOut   atomic.Int64 // calls that ended with ErrTimeout
	Lost       atomic.Int64 // calls that ended with their connection, or found none
	Overloaded atomic.Int64 // calls refused here: too many in flight, or too many bytes waiting
	Requests   atomic.Int64 // of others, that arrived
	Shed       atomic.Int64 // of those, answered CodeOverloaded
	Expired    atomic.Int64 // of those, answered CodeExpired
	Dials      atomic.Int64 // attempts to connect
	BytesIn    atomic.Int64
	BytesOut   atomic.Int64

	mu      sync.Mutex
	traffic map[string]*Traffic // by datacenter
}

// Traffic counts the bytes exchanged with the nodes of one datacenter, without the overhead of TCP and TLS.
type Traffic struct {
	Sent, Received atomic.Int64
	Uncompressed   atomic.Int64 // Sent before compression
}

// maxDatacenters bounds the datacenters that are counted by name.
const maxDatacenters = 256

// Traffic returns the live counters by datacenter. Peers that named none are under the empty name.
func (s *Stats) Traffic() map[string]*Traffic {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.traffic)
}

func (s *Stats) trafficWith(datacenter string) *Traffic {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.traffic == nil {
		s.traffic = map[string]*Traffic{}
	}
	if s.traffic[datacenter] == nil && len(s.traffic) >= maxDatacenters || !utf8.ValidString(datacenter) {
		datacenter = ""
	}
	if s.traffic[datacenter] == nil {
		s.traffic[datacenter] = new(Traffic)
	}
	return s.traffic[datacenter]
}

// Stats gives the live counters.
func (t *TCP) Stats() *Stats { return &t.stats }

// refused counts a request that was answered without being run.
func (s *Stats) refused(code Code) {
	switch code {
	case CodeOverloaded:
		s.Shed.Add(1)
	case CodeExpired:
		s.Expired.Add(1)
	}
}
