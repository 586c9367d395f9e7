package shell

import (
	"context"
	"errors"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/wire"
)

// This file has the default consistency level of a terminal. It is LOCAL_QUORUM, so that people read their own writes,
// and ONE for a statement that has too few replicas for that, such as one node for a replication factor of 3.

func (s *shell) prefersQuorum() bool { return s.interactive && !s.levelGiven && s.database == "" }

// userLevel returns the level at which the user's statements are sent first.
func (s *shell) userLevel() consistency.Level {
	if s.prefersQuorum() {
		return consistency.LocalQuorum
	}
	return s.level
}

// userParams returns the parameters of one of the user's statements.
func (s *shell) userParams() *wire.Params {
	p := s.params()
	p.Consistency = uint16(s.userLevel())
	return p
}

// lowerLevel reports whether a request that has failed should be sent again at ONE, and changes its parameters to that.
func (s *shell) lowerLevel(p *wire.Params, err error) bool {
	const quorum = uint16(consistency.LocalQuorum)
	e, ok := errors.AsType[*wire.Error](err)
	if !ok || e.Code != wire.CodeUnavailable || e.RowsWritten || e.Consistency != quorum || p.Consistency != quorum ||
		!s.prefersQuorum() {
		return false
	}
	s.note("Warning: LOCAL_QUORUM requires %d replicas, and has %d. Trying ONE, at which a query may miss recent writes. "+
		"CONSISTENCY ONE or CONSISTENCY LOCAL_QUORUM chooses for all statements.", e.Required, e.Alive)
	p.Consistency = uint16(consistency.One)
	return true
}

// levelOfCopy returns the level for all requests of a COPY. Its only query shows whether the table has a quorum; COPY
// itself reports any other error.
func (s *shell) levelOfCopy(ctx context.Context, table string) consistency.Level {
	p := s.userParams()
	if s.prefersQuorum() {
		_, err := s.request(ctx, "SELECT * FROM "+table+" LIMIT 1", p)
		s.lowerLevel(p, err)
	}
	return consistency.Level(p.Consistency)
}
