package query

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// EXECUTE does not say for which types the client has encoded its values, so the statement's id does:
//
//	| key: the start of the plain id, 10 bytes | fields of user types, modulo 256, u8 | hash of the types, 5 bytes |
//
// The plain id is a hash of the text (idIn). It is the id of a statement without bind parameters.
// Drivers keep ids across upgrades, so none of this may change.
//
// For a session with FixedColumns, the last 5 bytes are also XORed with a hash of the columns (signedPlan.toggle).
type (
	statementKey [10]byte
	signature    [6]byte
)

func keyOf(id [16]byte) statementKey { return statementKey(id[:]) }

// shape describes how the values of bind parameters are encoded.
type shape struct {
	bytes  []byte
	fields []int          // how many fields count, for each user type in the order of first appearance
	places map[string]int // in fields, by the type's name
}

// shapeOf describes bind parameters as they were when their first user types had the given numbers of fields.
func shapeOf(markers []ColumnSpec, fields []int) *shape {
	s := &shape{fields: append([]int(nil), fields...), places: map[string]int{}}
	for _, m := range markers {
		s.add(m.Type)
	}
	return s
}

func (s *shape) add(t *types.Type) {
	kind, elems, micros := wire.EncodingOf(t.Kind), t.Elems, 0
	switch {
	case t.IsMicros():
		micros = 1
	case kind == types.JSON: // Drivers send it as text.
		kind = types.Varchar
	case kind == types.Custom:
		s.bytes = append(s.bytes, t.Name...)
	case kind == types.UDT:
		name := t.Keyspace + "." + t.Name
		if _, known := s.places[name]; !known {
			s.places[name] = len(s.places)
		}
		if len(s.fields) < len(s.places) {
			s.fields = append(s.fields, len(elems))
		}
		elems = elems[:min(len(elems), s.fields[s.places[name]])]
	}
	for _, n := range [...]int{int(kind), micros, t.Dim, len(elems)} {
		s.bytes = binary.AppendUvarint(s.bytes, uint64(n))
	}
	for _, elem := range elems {
		s.add(elem)
	}
}

func (s *shape) signature() signature {
	sig := signature(binary.BigEndian.AppendUint64(nil, xxhash.Sum64(s.bytes)))
	sig[0] = 0
	for _, n := range s.fields {
		sig[0] += byte(n)
	}
	return sig
}

// maxShapeBytes bounds the work of grownFrom to a few milliseconds.
const maxShapeBytes = 256 << 10

// grownFrom reports whether bind parameters had a signature before ALTER TYPE added fields. The signature says how many
// were added, and the search tries each way to take that many away.
func grownFrom(markers []ColumnSpec, old signature) bool {
	left := maxShapeBytes
	var search func(fields []int, most int) bool
	search = func(fields []int, most int) bool {
		s := shapeOf(markers, fields)
		sig := s.signature()
		surplus := int(sig[0] - old[0])
		if left -= len(s.bytes); surplus == 0 || surplus > most {
			return sig == old
		}
		for i := max(0, len(fields)-1); i < len(s.fields) && left > 0; i++ {
			if s.fields[i] > 1 && search(append(s.fields[:i:i], s.fields[i]-1), surplus) {
				return true
			}
		}
		return false
	}
	return search(nil, 255)
}

// errOtherColumns is wire.ErrRetyped for a session with FixedColumns.
var errOtherColumns = wire.Errorf(wire.CodeInvalid, "a schema change has changed the columns or bind parameters of the "+
	"statement since it was prepared: prepare it again")

// signedPlan is a plan with the signature of its bind parameters.
type signedPlan struct {
	*plan.Plan
	signature signature
	columns   uint64 // hashColumns of its result, plus that of its bind parameters if they have user types
}

func sign(p *plan.Plan) *signedPlan {
	markers := shapeOf(p.Markers, nil)
	signed := &signedPlan{p, markers.signature(), hashColumns(p.Columns)}
	if len(markers.fields) > 0 { // the signature lacks the names of their fields
		signed.columns += hashColumns(p.Markers)
	}
	return signed
}

// hashColumns hashes the names and types of columns as a driver sees them. It returns 0 if there are none.
func hashColumns(specs []ColumnSpec) uint64 {
	if len(specs) == 0 {
		return 0
	}
	columns := make([]wire.Column, len(specs))
	for i, c := range specs {
		columns[i] = wire.Column{Name: c.Name, Type: c.Type}
	}
	return xxhash.Sum64(wire.EncodeMetadata(columns, wire.V4).Bytes())
}

// toggle turns a statement's id into the id that a session has for this plan, and back. An id that the session got for
// other columns turns into one that fits nothing.
func (p *signedPlan) toggle(s *Session, id [16]byte) [16]byte {
	if s.FixedColumns {
		const hashBits = 1<<40 - 1
		binary.BigEndian.PutUint64(id[8:], binary.BigEndian.Uint64(id[8:])^p.columns&hashBits)
	}
	return id
}

// decodes reports whether a client with FixedColumns can decode a result of a prepared plan. A SQL statement may be
// planned again while it runs, and its later pages have the columns of the first. An LWT is prepared without columns.
func decodes(prepared *plan.Plan, res *Result) bool {
	return !res.SQL || len(prepared.Columns) == 0 || hashColumns(res.Columns) == hashColumns(prepared.Columns)
}

// fits reports whether a statement's plan has the types that a session was told together with an id.
func (e *Engine) fits(s *Session, id [16]byte, st *statement, p *signedPlan) bool {
	id = p.toggle(s, id)
	if len(p.Markers) == 0 {
		return id == st.plainID
	}
	sig := signature(id[len(statementKey{}):])
	return sig == p.signature || grownFrom(p.Markers, sig)
}

// identify sets the plain id of a statement that a client is preparing, and returns the id for that client.
//
// A driver gives up on a statement if preparing it again returns another id. So it gets the id that it has just asked
// for in vain, if that still fits.
func (e *Engine) identify(s *Session, st *statement) [16]byte {
	p := st.plan.Load()
	keyspace := p.Session
	if p.Qualified {
		keyspace = ""
	}
	st.plainID = idIn(st.language, keyspace, p.Text)
	id := st.plainID
	if len(p.Markers) > 0 {
		copy(id[len(statementKey{}):], p.signature[:])
	}
	if wanted := e.missed.take(s.Client, keyOf(id)); wanted != nil {
		if e.fits(s, wanted.id, st, p) {
			return wanted.id
		}
		e.missed.replace(wanted)
	}
	id = p.toggle(s, id)
	e.missed.renew(s.Client, id)
	return id
}
