package eval

import (
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Input is what the meaning of a value's text depends on. Literals, casts, bind parameters and COPY all read through it.
type Input struct {
	Zone *time.Location
	Now  time.Time // zero: the clock is read
	// Strict leaves out CQL's forms where they would change a value: see dialect.PostgresInput.
	Strict bool
	// Client is told if a text has another value than in PostgreSQL. It is nil for a text that no client has just sent.
	Client interface{ Caution(warning string) }
}

// InputOf returns the Input of a statement with some rules, in a session that may be nil.
func InputOf(s *settings.Session, rules dialect.Rules) Input {
	return Input{Zone: s.Zone(), Strict: rules.Has(dialect.PostgresInput)}
}

// input returns the Input of a kernel that fills v.
func (v *Vector) input() Input {
	if v.maker == nil {
		return InputOf(nil, 0)
	}
	in := InputOf(v.maker.Session, v.maker.Rules)
	in.Now = v.maker.Now
	in.Strict = in.Strict && !v.maker.cqlInput
	return in
}

// WithCQLInput returns a cast like the given one that reads CQL's forms in every session.
func WithCQLInput(cast *Expr) *Expr {
	if cast.kernel == nil {
		return cast
	}
	lenient := *cast
	lenient.kernel = func(out *Vector, args []*Vector) {
		if x := out.maker; x != nil {
			x.cqlInput = true
			defer func() { x.cqlInput = false }()
		}
		cast.kernel(out, args)
	}
	return &lenient
}

// Parse is Input.Parse without a session.
func Parse(t *types.Type, s string) *Vector { return Input{Zone: time.UTC}.Parse(t, s) }

// isHexadecimal reports whether a text for bytes is read as CQL's literal.
func (in Input) isHexadecimal(s string) bool {
	if in.Strict || !strings.HasPrefix(s, "0x") && !strings.HasPrefix(s, "0X") {
		return false
	}
	if in.Client != nil {
		in.Client.Caution(`A text that starts with 0x was read as hexadecimal digits, as in CQL. PostgreSQL takes its ` +
			`characters for the bytes; write \x for hexadecimal digits`)
	}
	return true
}

// parseAddress reads an inet. Its netmask, if it has one, must be that of a single host.
func parseAddress(t *types.Type, s string) string {
	host, mask, hasMask := strings.Cut(s, "/")
	address, err := netip.ParseAddr(host)
	bits, badMask := strconv.ParseUint(mask, 10, 8)
	switch {
	case err != nil, address.Zone() != "", hasMask && (badMask != nil || int(bits) > address.BitLen()):
		invalidText(s, t)
	case hasMask && int(bits) < address.BitLen():
		FailAs(sqlstate.FeatureNotSupported, "an inet with a netmask, such as %q, is not supported; use text", s)
	}
	return string(Must(t.ParseText(host)))
}

// AddressText is the written cast of an inet to text, which shows the netmask.
func AddressText(e *Expr) *Expr {
	return call("text", text, of1(func(a string) string { return hostOf(a) + "/" + strconv.Itoa(8*len(a)) }), e)
}

func init() { define("host", of1(hostOf), text, types.InetType) }

func hostOf(address string) string { return string(types.InetType.AppendText(nil, []byte(address))) }
