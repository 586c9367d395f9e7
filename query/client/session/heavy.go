package session

import (
	"context"
	"errors"
	"strings"

	"github.com/nodedb/nodedb/query/wire"
)

// TimedOut reports whether the server or the client gave up waiting for a read.
func TimedOut(err error) bool {
	return isCode(err, wire.CodeReadTimeout) || errors.Is(err, wire.ErrTimeout)
}

// TooHeavy reports whether a read that failed so may succeed if it requests less. Every read failure counts, because
// protocol 4 does not say whether tombstones were the reason. Cassandra's guardrails differ only in their messages.
func TooHeavy(err error) bool {
	return TimedOut(err) || isCode(err, wire.CodeReadFailure) || errors.Is(err, wire.ErrTooLarge) ||
		isCode(err, wire.CodeInvalid) && strings.Contains(err.Error(), "Guardrail page_size violated")
}

// tooManyTombstones recognizes a failure that a retry would only repeat. Cassandra names it from 4.0 on.
func tooManyTombstones(err error) bool {
	return isCode(err, wire.CodeReadFailure) && strings.Contains(err.Error(), "READ_TOO_MANY_TOMBSTONES")
}

// TryPage is Page for a caller that can request less: it does not repeat a read that was TooHeavy.
func (s *Session) TryPage(ctx context.Context, st *Statement, p wire.Params) (*wire.Result, error) {
	var heavy error
	res, err := s.do(ctx, false, func(n *node, c *wire.Client) (*wire.Result, error) {
		res, err := s.pageOn(ctx, n, c, st, p)
		if TooHeavy(err) {
			heavy, err = err, nil
		}
		return res, err
	})
	if heavy != nil {
		return nil, heavy
	}
	return res, err
}
