package metalog

import "fmt"

// Secret is what the nodes of a cluster encrypt gossip packets with, and sign tokens and access keys with.
// node/security decides its value; gossip/certs/DESIGN.md has the reasons. Backups leave it out.
//
//	| epoch | generation | provisional (1: 0 or 1) | count of keys | for each: length, bytes |
type Secret struct {
	// Epoch is that of the entry that set the secret, or 0. In an entry, it is the Epoch of the secret to replace.
	Epoch       uint64
	Generation  uint64   // the highest cluster_secret_generation that has taken effect
	Provisional bool     // made while some member accepted connections without TLS, and so only for gossip
	Keys        [][]byte // the first one encrypts and signs, and all are accepted
}

// Format keeps the keys out of logs and errors.
func (s Secret) Format(f fmt.State, _ rune) {
	_, _ = fmt.Fprintf(f, "secret of epoch %d with %d keys", s.Epoch, len(s.Keys)) // fmt's buffer doesn't fail
}

// setSecret replaces the secret, unless another entry has done so since the proposer looked.
func setSecret(s *State, secret Secret) (*State, error) {
	if secret.Epoch != s.Secret.Epoch {
		return nil, invalid("the cluster secret has changed at epoch %d", s.Secret.Epoch)
	}
	next := *s
	next.Secret = secret
	next.Secret.Epoch = s.Epoch + 1
	return &next, nil
}

func appendSecret(dst []byte, s Secret) []byte {
	dst = appendBool(appendNumber(appendNumber(dst, s.Epoch), s.Generation), s.Provisional)
	dst = appendNumber(dst, uint64(len(s.Keys)))
	for _, key := range s.Keys {
		dst = appendText(dst, string(key))
	}
	return dst
}

func (r *reader) secret() Secret {
	s := Secret{Epoch: r.number(1<<64 - 1), Generation: r.number(1<<64 - 1), Provisional: r.bool()}
	for n := r.count(); n > 0 && r.Err == nil; n-- {
		s.Keys = append(s.Keys, []byte(r.text()))
	}
	return s
}
