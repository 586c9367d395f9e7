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
		{VerbWrite, 0, true},
		{VerbIngest, 0, true},
		{VerbIngest + 1, 0, false},
		{VerbIngest + 1, Version, true},
		{VerbSnapshot, 15, false},
		{VerbSnapshot, 16, true},
		{VerbReadRemains, 16, true},
		{VerbReadRemains + 1, 16, false},
		{VerbAnnounce, 17, true},
		{VerbDoubts, 17, true},
		{VerbDoubts + 1, 17, false},
		{255, Version - 1, false},
	} {
		var ended error
		call := &Call{Verb: c.verb, Done: func(_ []byte, err error) { ended = err }}
		sent := Gate(call, func() byte { return c.cluster })
		refused := errors.Is(ended, ErrUpgrading) && errors.Is(ended, ErrNotSent)
		if sent != c.sent || refused == c.sent {
			t.Errorf("%s at cluster version %d: sent %v, ended with %v", c.verb, c.cluster, sent, ended)
		}
	}
}
