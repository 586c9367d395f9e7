package types

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/fields"
)

// An [option] of the binary protocol (CQL spec v4, section 4.2.5.2). A [string] has a length of two bytes.
//
//	scalar  | kind uint16 |
//	custom  | 0000 | class [string] |             vectors too, and durations before protocol v5
//	list    | 0020 | element [option] |
//	map     | 0021 | key [option] | value [option] |
//	set     | 0022 | element [option] |
//	UDT     | 0030 | keyspace [string] | name [string] | n uint16 | n × ( name [string] | [option] ) |
//	tuple   | 0031 | n uint16 | n × [option] |

// marshal is the package of Cassandra's type classes.
const marshal = "org.apache.cassandra.db.marshal."

// wireSince are the types that came with a version of the protocol: before it, they are custom.
var wireSince = map[Kind]int{Date: 4, Time: 4, Smallint: 4, Tinyint: 4, Duration: newestTypes}

// newestTypes is the version of the protocol that has all types.
const newestTypes = 5

// AppendWireType appends the [option] that describes the type in result metadata of a version of the protocol.
func (t *Type) AppendWireType(dst []byte, version int) []byte {
	switch {
	case t.Kind == Custom:
		return appendShortString(append(dst, 0, 0), t.Name)
	case t.Kind == JSON:
		return VarcharType.AppendWireType(dst, version)
	case t.Kind == Vector, version < newestTypes && version < wireSince[t.Kind]:
		return appendShortString(append(dst, 0, 0), t.ClassName())
	}
	dst = binary.BigEndian.AppendUint16(dst, uint16(t.Kind))
	switch t.Kind {
	case UDT:
		dst = appendShortString(dst, t.Keyspace)
		dst = appendShortString(dst, t.Name)
		dst = binary.BigEndian.AppendUint16(dst, uint16(len(t.Elems)))
	case Tuple:
		dst = binary.BigEndian.AppendUint16(dst, uint16(len(t.Elems)))
	}
	for i, e := range t.Elems {
		if t.Kind == UDT {
			dst = appendShortString(dst, t.Fields[i])
		}
		dst = e.AppendWireType(dst, version)
	}
	return dst
}

// appendShortString appends a [string], cut at the 65535 bytes that its length can say.
func appendShortString(dst []byte, s string) []byte {
	s = s[:min(len(s), 0xFFFF)]
	return append(binary.BigEndian.AppendUint16(dst, uint16(len(s))), s...)
}

// DecodeWireType reads an [option] and gives what follows it.
func DecodeWireType(b []byte) (t *Type, rest []byte, err error) {
	r := optionReader{fields.Reader{Rest: b, Invalid: ErrType}}
	t, err = r.option(0)
	if err = cmp.Or(r.Err, err); err != nil {
		return nil, b, err
	}
	return t, r.Rest, nil
}

// optionReader reads an [option]. If that ends early, Err says so, and comes before any other error.
type optionReader struct{ fields.Reader }

func (r *optionReader) uint16() uint16 {
	if b := r.Take("description on the wire", 2); b != nil {
		return binary.BigEndian.Uint16(b)
	}
	return 0
}

func (r *optionReader) string() string { return string(r.Take("name on the wire", int(r.uint16()))) }

func (r *optionReader) option(depth int) (*Type, error) {
	if depth >= MaxDepth {
		return nil, fmt.Errorf("%w: its description on the wire is nested deeper than the limit of %d", ErrType, MaxDepth)
	}
	id := r.uint16()
	if s := Kind(id).scalar(); s != nil && Kind(id) != JSON {
		return s.typ, nil
	}
	t := &Type{Kind: Kind(id)}
	switch t.Kind {
	case Custom:
		return ParseClass(r.string())
	case List, Set:
		return t, r.elems(t, 1, depth)
	case Map:
		return t, r.elems(t, 2, depth)
	case UDT:
		t.Keyspace = r.string()
		t.Name = r.string()
	case Tuple:
	default:
		return nil, fmt.Errorf("%w: %#04x is not a type of the binary protocol", ErrType, id)
	}
	return t, r.elems(t, int(r.uint16()), depth)
}

func (r *optionReader) elems(t *Type, n, depth int) error {
	if n > MaxFields {
		return fmt.Errorf("%w: %d fields are over the limit of %d", ErrType, n, MaxFields)
	}
	for range n {
		if t.Kind == UDT {
			t.Fields = append(t.Fields, r.string())
		}
		e, err := r.option(depth + 1)
		if err = cmp.Or(r.Err, err); err != nil {
			return err
		}
		t.Elems = append(t.Elems, e)
	}
	return nil
}

// ClassName is the type's name among Cassandra's Java classes, as custom types and old metadata give it.
func (t *Type) ClassName() string { return string(t.appendClass(nil)) }

func (t *Type) appendClass(dst []byte) []byte {
	if s := t.Kind.scalar(); s != nil {
		return append(append(dst, marshal...), s.class...)
	}
	if t.Kind == Custom {
		return append(dst, t.Name...)
	}
	frozen := t.Frozen && (t.IsCollection() || t.Kind == UDT)
	if frozen {
		dst = append(append(dst, marshal...), "FrozenType("...)
	}
	dst = append(append(append(dst, marshal...), classNames[t.Kind]...), '(')
	if t.Kind == UDT {
		dst = append(append(append(dst, t.Keyspace...), ','), hex.EncodeToString([]byte(t.Name))...)
	}
	for i, e := range t.Elems {
		if i > 0 || t.Kind == UDT {
			dst = append(dst, ',')
		}
		if t.Kind == UDT {
			dst = append(append(dst, hex.EncodeToString([]byte(t.Fields[i]))...), ':')
		}
		dst = e.appendClass(dst)
	}
	if t.Kind == Vector {
		dst = strconv.AppendInt(append(dst, " , "...), int64(t.Dim), 10)
	}
	dst = append(dst, ')')
	if frozen {
		dst = append(dst, ')')
	}
	return dst
}

var classNames = map[Kind]string{List: "ListType", Set: "SetType", Map: "MapType", Tuple: "TupleType", UDT: "UserType", Vector: "VectorType"}

// classes are Cassandra's classes of scalars and nested types, by name without the package.
var classes = func() map[string]*Type {
	m := map[string]*Type{"DateType": TimestampType}
	for _, s := range scalars {
		if s.typ != nil {
			m[s.class] = s.typ
		}
	}
	for k, name := range classNames {
		m[name] = &Type{Kind: k}
	}
	return m
}()

// ParseClass reads the name of one of Cassandra's Java classes with its parameters. A class that isn't a type of CQL gives a Custom type,
// whose values are bytes.
func ParseClass(s string) (*Type, error) {
	if len(s) > MaxTypeName {
		return nil, fmt.Errorf("%w: a class name of %d bytes is over the limit of %d", ErrType, len(s), MaxTypeName)
	}
	p := classParser{text: s}
	t, err := p.class(0)
	if err != nil {
		return nil, err
	}
	if p.blank(); p.at < len(s) {
		return nil, p.errorf("%q follows the type", clip(s[p.at:]))
	}
	return t, nil
}

type classParser struct {
	text string
	at   int
}

func (p *classParser) errorf(format string, args ...any) error {
	return fmt.Errorf("%w %q at byte %d: %s", ErrType, clip(p.text), p.at, fmt.Sprintf(format, args...))
}

func (p *classParser) blank() {
	for p.at < len(p.text) && p.text[p.at] == ' ' {
		p.at++
	}
}

func (p *classParser) take(c byte) bool {
	p.blank()
	if p.at < len(p.text) && p.text[p.at] == c {
		p.at++
		return true
	}
	return false
}

// word reads up to the next delimiter.
func (p *classParser) word() string {
	p.blank()
	start := p.at
	for p.at < len(p.text) && strings.IndexByte(" ,():", p.text[p.at]) < 0 {
		p.at++
	}
	return p.text[start:p.at]
}

func (p *classParser) class(depth int) (*Type, error) {
	if depth >= MaxDepth {
		return nil, p.errorf("classes are nested deeper than the limit of %d", MaxDepth)
	}
	start := p.at
	name := p.word()
	if name == "" {
		return nil, p.errorf("expected a class")
	}
	short := strings.TrimPrefix(name, marshal)
	if known, ok := classes[short]; ok {
		if known.Kind.scalar() != nil {
			return known, nil
		}
		t := &Type{Kind: known.Kind}
		return t, p.parameters(t, depth)
	}
	switch short {
	case "FrozenType", "ReversedType":
		return p.wrapped(short, depth)
	}
	return p.custom(start)
}

// wrapped reads the parameter of FrozenType and ReversedType.
func (p *classParser) wrapped(short string, depth int) (*Type, error) {
	if !p.take('(') {
		return nil, p.errorf("expected ( after %s", short)
	}
	t, err := p.class(depth + 1)
	if err != nil {
		return nil, err
	}
	if !p.take(')') {
		return nil, p.errorf("expected )")
	}
	if short == "FrozenType" {
		t = t.Freeze()
	}
	return t, nil
}

// custom skips the parameters of a class that is unknown here.
func (p *classParser) custom(start int) (*Type, error) {
	if p.at < len(p.text) && p.text[p.at] == '(' {
		for open := 0; p.at < len(p.text); {
			c := p.text[p.at]
			p.at++
			if c == '(' {
				open++
			} else if c == ')' {
				if open--; open == 0 {
					return &Type{Kind: Custom, Name: p.text[start:p.at]}, nil
				}
			}
		}
		return nil, p.errorf("expected )")
	}
	return &Type{Kind: Custom, Name: p.text[start:p.at]}, nil
}

func (p *classParser) parameters(t *Type, depth int) error {
	if !p.take('(') {
		return p.errorf("expected ( with the parameters of a %s", classNames[t.Kind])
	}
	if t.Kind == UDT {
		if err := p.userName(t); err != nil {
			return err
		}
	}
	for first := t.Kind != UDT; !p.take(')'); first = false {
		if !first && !p.take(',') {
			return p.errorf("expected , or )")
		}
		if err := p.parameter(t, depth); err != nil {
			return err
		}
	}
	want := map[Kind]int{List: 1, Set: 1, Map: 2, Vector: 1}[t.Kind]
	if want > 0 && len(t.Elems) != want {
		return p.errorf("a %s has %d types as parameters, not %d", classNames[t.Kind], want, len(t.Elems))
	}
	if t.Kind == Vector {
		return t.checkVector()
	}
	return nil
}

func (p *classParser) parameter(t *Type, depth int) error {
	if len(t.Elems) >= MaxFields {
		return p.errorf("over %d fields", MaxFields)
	}
	if t.Kind == Vector && len(t.Elems) == 1 {
		n, err := strconv.ParseUint(p.word(), 10, 31)
		if err != nil {
			return p.errorf("expected the dimension of a vector")
		}
		t.Dim = int(n)
		return nil
	}
	if t.Kind == UDT {
		field, err := hex.DecodeString(p.word())
		if err != nil || !p.take(':') {
			return p.errorf("expected a field of a user type, its name in hexadecimal and a colon")
		}
		t.Fields = append(t.Fields, string(field))
	}
	e, err := p.class(depth + 1)
	if err != nil {
		return err
	}
	t.Elems = append(t.Elems, e)
	return nil
}

// userName reads keyspace and name of a user type.
func (p *classParser) userName(t *Type) error {
	t.Keyspace = p.word()
	if !p.take(',') {
		return p.errorf("expected , after the keyspace of a user type")
	}
	name, err := hex.DecodeString(p.word())
	if err != nil {
		return p.errorf("the name of a user type is not hexadecimal")
	}
	t.Name = string(name)
	return nil
}
