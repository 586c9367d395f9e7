package rpc

import (
	"bytes"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes"
)

const (
	// graceRoundTrips is how many round trips are added to the transport's timeouts. TCP retransmits after about two,
	// and then doubles its wait, so this covers a packet that is lost twice more than the timeouts alone do.
	graceRoundTrips = 10
	// maxGrace bounds that, because a full queue lengthens round trips too.
	maxGrace = 6 * time.Second
	// restFactor is how much rarer the pings of a resting connection are, and how much longer it may be silent.
	restFactor = 15
)

// grace is what the distance to a peer adds to a timeout.
func (t *TCP) grace(id vnodes.HostID) time.Duration {
	return min(graceRoundTrips*t.RoundTrip(id), maxGrace)
}

// socket is a connection after the hellos. It counts bytes, and fails a read when the peer is silent.
type socket struct {
	t       *TCP
	nc      net.Conn
	peer    vnodes.HostID
	traffic *Traffic
	heard   atomic.Bool // set by each read; the keeper clears it

	// Only the reader uses these.
	renewed time.Time           // when the deadline was set; that costs a timer, so it is done only now and then
	resting bool                // the peer has announced a rest, so the next read may take long
	reading func(now time.Time) // is called before each read; may be nil
}

// newSocket connects a reader and a writer to a connection on which two hellos were exchanged. It also returns what the
// writer must write to.
func (t *TCP) newSocket(nc net.Conn, us, peer *helloFrame, in *frameReader, out *writer) (*socket, net.Conn) {
	s := &socket{t: t, nc: nc, peer: peer.HostID, traffic: t.stats.trafficWith(peer.datacenter)}
	if !compresses(us, peer) {
		in.src, out.counters = s, append(out.counters, &s.traffic.Uncompressed, &s.traffic.Sent)
		return s, nc
	}
	in.src = newBlockReader(io.MultiReader(bytes.NewReader(in.takeUnread()), s))
	out.counters = append(out.counters, &s.traffic.Uncompressed)
	return s, &blockWriter{Conn: nc, sent: &s.traffic.Sent}
}

// renew gives the peer Options.Silence, times a factor, to send something.
func (s *socket) renew(now time.Time, factor time.Duration) error {
	return s.nc.SetReadDeadline(now.Add(factor*s.t.opts.Silence + s.t.grace(s.peer)))
}

func (s *socket) Read(b []byte) (n int, err error) {
	now := time.Now()
	if s.resting {
		s.resting, s.renewed, err = false, time.Time{}, s.renew(now, restFactor)
	} else if now.Sub(s.renewed) > s.t.opts.Silence/8 {
		s.renewed, err = now, s.renew(now, 1)
	}
	if err != nil {
		return 0, err
	}
	if s.reading != nil {
		s.reading(now)
	}
	n, err = s.nc.Read(b)
	s.t.stats.BytesIn.Add(int64(n))
	s.traffic.Received.Add(int64(n))
	if n > 0 && !s.heard.Load() {
		s.heard.Store(true)
	}
	return n, err
}
