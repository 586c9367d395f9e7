package metalog

import (
	"encoding/binary"
	"fmt"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fields"
)

func appendNumber(dst []byte, n uint64) []byte { return binary.AppendUvarint(dst, n) }

func appendText(dst []byte, s string) []byte { return append(appendNumber(dst, uint64(len(s))), s...) }

func appendBool(dst []byte, v bool) []byte {
	if v {
		return append(dst, 1)
	}
	return append(dst, 0)
}

func appendTokens(dst []byte, tokens []vnodes.Token) []byte {
	dst = appendNumber(dst, uint64(len(tokens)))
	for _, t := range tokens {
		dst = binary.BigEndian.AppendUint64(dst, uint64(t))
	}
	return dst
}

func appendNode(dst []byte, n *vnodes.Node) []byte {
	dst = append(dst, n.ID[:]...)
	dst = appendText(appendText(appendText(dst, n.Address), n.DC), n.Rack)
	dst = append(appendNumber(dst, uint64(n.Weight)), byte(n.State))
	return appendTokens(dst, n.Tokens)
}

func appendPlace(dst []byte, p *vnodes.Place) []byte {
	if dst = appendBool(dst, p != nil); p == nil {
		return dst
	}
	return appendTokens(appendNumber(appendText(dst, p.Rack), uint64(p.Weight)), p.Tokens)
}

// reader reads the fields of the log's formats. Bytes are canonical: what reads without an error is written back as it was.
type reader struct{ fields.Reader }

func newReader(b []byte) reader { return reader{fields.Reader{Rest: b, Invalid: ErrCorrupt}} }

func (r *reader) fail(what string)             { r.Fail(what) }
func (r *reader) byte() byte                   { return r.Byte("byte") }
func (r *reader) bool() bool                   { return r.Bool("flag") }
func (r *reader) id() [16]byte                 { return r.ID("id") }
func (r *reader) number(highest uint64) uint64 { return r.Canonical("number", highest) }
func (r *reader) count() int                   { return r.Count("count") }
func (r *reader) text() string                 { return r.Text("text") }

func (r *reader) state() vnodes.NodeState {
	s := vnodes.NodeState(r.byte())
	if s > vnodes.StateRemoving {
		r.fail("node state")
		return 0
	}
	return s
}

func (r *reader) tokens() []vnodes.Token {
	n := r.count()
	raw := r.Take("tokens", n*8)
	if n == 0 || raw == nil {
		return nil
	}
	tokens := make([]vnodes.Token, n)
	for i := range tokens {
		tokens[i] = vnodes.Token(binary.BigEndian.Uint64(raw[i*8:]))
	}
	return tokens
}

func (r *reader) node() vnodes.Node {
	n := vnodes.Node{ID: r.id(), Address: r.text(), DC: r.text(), Rack: r.text()}
	n.Weight, n.State = int(r.number(1<<31)), r.state()
	n.Tokens = r.tokens()
	return n
}

func (r *reader) place() *vnodes.Place {
	if !r.bool() {
		return nil
	}
	return &vnodes.Place{Rack: r.text(), Weight: int(r.number(1 << 31)), Tokens: r.tokens()}
}

// end gives the first mistake; bytes left over are one.
func (r *reader) end(what string) error {
	if err := r.End("length"); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}
