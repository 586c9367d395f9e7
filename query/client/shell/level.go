package shell

import (
	"context"
	"errors"
	"fmt"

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

// unavailable returns an error of too few replicas, and nil for any other.
func unavailable(err error) *wire.Error {
	if e, ok := errors.AsType[*wire.Error](err); ok && e.Code == wire.CodeUnavailable {
		return e
	}
	return nil
}

// levelWarning returns a warning if a request that has failed should be sent again at ONE, and otherwise "".
func (s *shell) levelWarning(p *wire.Params, err error) string {
	const quorum = uint16(consistency.LocalQuorum)
	e := unavailable(err)
	if e == nil || e.RowsWritten || e.Consistency != quorum || p.Consistency != quorum || !s.prefersQuorum() {
		return ""
	}
	return fmt.Sprintf("Warning: LOCAL_QUORUM requires %d replicas, and has %d. Using ONE, at which a query may miss "+
		"recent writes. CONSISTENCY ONE or CONSISTENCY LOCAL_QUORUM chooses for all statements.", e.Required, e.Alive)
}

// levelOfCopy returns the level for all requests of a COPY. Its only query shows whether the table has a quorum; COPY
// itself reports any other error.
func (s *shell) levelOfCopy(ctx context.Context, table string) consistency.Level {
	p := s.userParams()
	if s.prefersQuorum() {
		_, err := s.request(ctx, "SELECT * FROM "+table+" LIMIT 1", p)
		if warning := s.levelWarning(p, err); warning != "" {
			s.note("%s", warning)
			return consistency.One
		}
	}
	return consistency.Level(p.Consistency)
}
