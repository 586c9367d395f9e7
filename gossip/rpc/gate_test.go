package rpc

import (
	"errors"
	"testing"
)

func TestNewVerbsWaitForTheClusterVersion(t *testing.T) {
	for _, c := range []struct {
		verb    Verb
		cluster byte
		sent    bool
	}{
		{VerbMetaPrepare, 0, true},
		{lastReleasedVerb, Version - 1, true},
		{lastReleasedVerb + 1, Version - 1, false},
		{lastReleasedVerb + 1, Version, true},
	} {
		var ended error
		call := &Call{Verb: c.verb, Done: func(_ []byte, err error) { ended = err }}
		sent := Gate(call, c.cluster)
		refused := errors.Is(ended, ErrUpgrading) && errors.Is(ended, ErrNotSent)
		if sent != c.sent || refused == c.sent {
			t.Errorf("%s at cluster version %d: sent %v, ended with %v", c.verb, c.cluster, sent, ended)
		}
	}
}
