package query

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/feature"
)

// A paging state has the key of a row. A role that sees masks, or that reads through a view's owner, must neither read
// that key nor choose it, because the rows after a chosen key reveal theirs. Such a role gets sealed states:
//
//	| 'X' | nonce, 12 | encrypted by AES-256-GCM: | tables, 8 | length u32 | the state | zeros | | tag, 16 |
//
//	tables   a hash of the ids of the statement's tables, so that no state of the role's own table passes
//	zeros    up to a multiple of sealedStep bytes, which hides the length of a short key
const (
	sealedMark  = 'X'
	tablesBytes = 8
	sealedHead  = tablesBytes + 4
	sealedStep  = 128
)

var errSealedState = wire.Errorf(wire.CodeInvalid, "Invalid value for the paging state: it is damaged or belongs to "+
	"another statement, or the masks or the cluster's secret have changed since the previous page. Run the query again")

// stateSeal encrypts paging states with the first of Options.PagingSecrets, and decrypts them with any.
type stateSeal func() [][]byte

func stateCipher(secret []byte) (cipher.AEAD, error) {
	key, err := hkdf.Key(sha256.New, secret, nil, "nodedb paging state", 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

func (secrets stateSeal) seal(state, tables []byte) ([]byte, error) {
	c, err := stateCipher(secrets()[0])
	if err != nil {
		return nil, err
	}
	plain := append(binary.BigEndian.AppendUint32(tables, uint32(len(state))), state...)
	plain = append(plain, make([]byte, sealedStep-len(plain)%sealedStep)...)
	return c.Seal([]byte{sealedMark}, nil, plain, nil), nil
}

// open returns nil for a state that the cluster has not sealed.
func (secrets stateSeal) open(sealed []byte) (state, tables []byte) {
	for _, secret := range secrets() {
		if c, err := stateCipher(secret); err == nil {
			if plain, err := c.Open(nil, nil, sealed[1:], nil); err == nil {
				return plain[sealedHead:][:binary.BigEndian.Uint32(plain[tablesBytes:])], plain[:tablesBytes]
			}
		}
	}
	return nil, nil
}

func (secrets stateSeal) isSealed(state []byte) bool {
	return secrets != nil && len(state) > 0 && state[0] == sealedMark
}

func tablesHash(p *plan.Plan) []byte {
	h := sha256.New()
	for _, t := range p.Tables {
		h.Write(t.ID[:])
	}
	return h.Sum(nil)[:tablesBytes]
}

// hidesKeys reports whether a role's paging states of a statement are sealed.
func (e *Engine) hidesKeys(role string, p *plan.Plan) bool {
	// Start runs a SELECT of CQL without masks, and seals nothing. It may be that of a view or a CDC table of masked rows.
	if _, isCQL := p.Body.(*plan.Select); isCQL && p.Masked == nil || e.states == nil || !e.exec.Has(feature.SealedStates) {
		return false
	}
	rights := e.exec.RightsOf(role, p)
	return slices.ContainsFunc(p.Tables, rights.SeesMasks) ||
		rights.Enforced() && slices.ContainsFunc(p.Needs, func(n plan.Need) bool { return n.As != "" && n.As != role })
}

// runSealed runs a statement. All code below it sees only plain paging states.
func (e *Engine) runSealed(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (*Result, error) {
	if given := p.PageState; e.states.isSealed(given) {
		state, tables := e.states.open(given)
		if !bytes.Equal(tables, tablesHash(planned)) {
			return nil, errSealedState
		}
		p.PageState = state
		defer func() { p.PageState = given }() // The caller may run the statement again.
	} else if len(given) > 0 && e.hidesKeys(s.Identity, planned) {
		return nil, errSealedState
	}
	res, err := s.Run(ctx, e.ForSessions(), planned, p)
	if err != nil || len(res.PageState) == 0 || !e.hidesKeys(s.Identity, planned) {
		return res, err
	}
	if res.PageState, err = e.states.seal(res.PageState, tablesHash(planned)); err != nil {
		return nil, wire.Errorf(wire.CodeServer, "Cannot encrypt the paging state: %v", err)
	}
	return res, nil
}
