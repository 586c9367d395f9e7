package schema

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A column of an enum type stores text. Its SQLType repeats the labels, so a table can be checked, copied and restored
// by itself:
//
//	enum mood('sad', 'happy')     or, for a type of another keyspace,     enum shop.mood('sad', 'happy')[]

const (
	// MaxEnumBytes bounds the SQLType of an enum, and so its labels together.
	MaxEnumBytes = 64 << 10
	enumPrefix   = "enum "
)

// ErrLabel is the error of Fit for a text that is no label of the column's enum.
var ErrLabel = errors.New("invalid input value for enum")

// Enum is an enum type.
type Enum struct {
	Keyspace, Name string // Keyspace is "" for that of the table
	Labels         []string
}

var (
	enumHead  = regexp.MustCompile(`^enum (?:(\w+)\.)?(?:(\w+)|"((?:[^"]|"")+)")\(`)
	enumLabel = regexp.MustCompile(`'((?:[^']|'')*)'`)
)

// IsEnum reports whether the declared type is an enum, or an array of one.
func (d *Declaration) IsEnum() bool { return strings.HasPrefix(d.SQLType, enumPrefix) }

// Enum returns the declared enum, or that of an array's elements, or nil.
func (d *Declaration) Enum() *Enum {
	if !d.IsEnum() {
		return nil
	}
	head := enumHead.FindStringSubmatch(d.SQLType)
	if head == nil {
		return nil
	}
	e := &Enum{Keyspace: head[1], Name: head[2] + strings.ReplaceAll(head[3], `""`, `"`), Labels: []string{}}
	for _, label := range enumLabel.FindAllStringSubmatch(d.SQLType[len(head[0]):], -1) {
		e.Labels = append(e.Labels, strings.ReplaceAll(label[1], "''", "'"))
	}
	return e
}

// SQLType returns the Declaration.SQLType of a column of the enum.
func (e *Enum) SQLType() string {
	name := e.Name
	if !IsPlainName(name) {
		name = types.QuoteName(name)
	}
	return enumPrefix + when(e.Keyspace != "", e.Keyspace+".") + name + quotedLabels(e.Labels)
}

func quotedLabels(labels []string) string {
	quoted := make([]string, len(labels))
	for i, label := range labels {
		quoted[i] = types.QuoteString(label)
	}
	return "(" + strings.Join(quoted, ", ") + ")"
}

// Check fails unless a text is one of the labels.
func (e *Enum) Check(value string) error {
	if slices.Contains(e.Labels, value) {
		return nil
	}
	return fmt.Errorf("%w %s: %.100q", ErrLabel, e.Name, value)
}

// fitter is Column.Fitter for a column of the enum.
func (e *Enum) fitter(t *types.Type) func(value []byte) ([]byte, error) {
	return func(value []byte) (_ []byte, err error) {
		if value == nil {
			return nil, nil
		}
		if t.Kind != types.List {
			return value, e.Check(string(value))
		}
		for elements := t.Elements(value); err == nil && elements.Next(); {
			if label := elements.Value(); label != nil {
				err = e.Check(string(label))
			}
		}
		return value, err
	}
}

// CreateEnum is the statement that creates one of the keyspace's enums.
func (k *Keyspace) CreateEnum(name string) string {
	return "CREATE TYPE " + QuoteSQL(k.Name) + "." + QuoteSQL(name) + " AS ENUM " + quotedLabels(k.Enums[name]) + ";"
}

// EnumChange makes a CreateType or a DropType one of an enum. With More.Replace, a CreateType replaces the labels. The field
// names are stored.
type EnumChange struct{ Labels []string }

// changeEnum leaves the columns of the enum to the statement, which changes them in the same transaction.
func (e *edit) changeEnum(change *EnumChange) (Target, error) {
	k, err := e.keyspace()
	if err != nil {
		return Target{}, err
	}
	name, enums := e.ch.Name, maps.Clone(k.Enums)
	_, exists := enums[name]
	switch creates := e.ch.Op == CreateType && !e.ch.More.Replace; {
	case creates && (exists || k.Types[name] != nil):
		return Target{}, dberr.With(dberr.DuplicateObject, &Error{Kind: ErrExists, Msg: "type " + name + " already exists"})
	case !creates && !exists:
		return Target{}, dberr.With(dberr.UndefinedObject, missing("type %s does not exist", name))
	case e.ch.Op == DropType:
		delete(enums, name)
	case len(quotedLabels(change.Labels))+MaxName+MaxTableName+16 > MaxEnumBytes:
		return Target{}, invalid("The labels of an enum may have at most %d KiB together", MaxEnumBytes>>10)
	default:
		if err := k.checkName("Type", name); err != nil {
			return Target{}, err
		}
		if enums == nil {
			enums = map[string][]string{}
		}
		enums[name] = append([]string{}, change.Labels...)
	}
	e.own(k).Enums = enums
	return Target{"UPDATED", "KEYSPACE", k.Name, "", ""}, nil // drivers know no such object
}

// ExpectEnum returns the step that fails unless an enum is as this catalog has it, and if asked, so are its columns.
func (c *Catalog) ExpectEnum(keyspace, name string, withColumns bool) *Change {
	ch := &Change{Op: ChangeDraft, Keyspace: keyspace, Name: name}
	ch.More.Draft = &DraftChange{Step: ExpectEnum, Values: withColumns}
	if k := c.Keyspaces[keyspace]; k != nil && k.Enums[name] != nil {
		ch.SQL().Enum = &EnumChange{Labels: k.Enums[name]}
	}
	return ch
}

// expectEnum skips what drafts have staged, because each draft expects the enums of its own new columns.
func (e *edit) expectEnum(withColumns bool) error {
	keyspace, name, want := e.ch.Keyspace, e.ch.Name, e.ch.sql().Enum
	has := e.next.ExpectEnum(keyspace, name, false).sql().Enum
	if (has == nil) != (want == nil) || has != nil && !slices.Equal(has.Labels, want.Labels) {
		return invalid("Type '%s' was altered concurrently", e.next.NameOf(keyspace, name))
	}
	drafts := e.next.allDrafts()
	for _, k := range e.next.Keyspaces {
		if !withColumns || k.Draft != nil {
			continue
		}
		differs := func(c *Column) bool {
			of := c.Enum()
			return of != nil && of.Name == name && cmp.Or(of.Keyspace, k.Name) == keyspace &&
				(want == nil || !slices.Equal(of.Labels, want.Labels)) &&
				!slices.ContainsFunc(drafts, func(d *Draft) bool { return strings.HasPrefix(c.Name, d.ID) })
		}
		for t := range k.Tables.All() {
			if slices.ContainsFunc(t.Columns, differs) {
				return invalid("Type '%s' got a new column concurrently", e.next.NameOf(keyspace, name))
			}
		}
	}
	return nil
}

// KeepsLabels reports whether the enums of a table's columns still have all labels that they had.
func KeepsLabels(planned, now *Table) bool {
	for _, c := range planned.Columns {
		was := c.Enum()
		if was == nil {
			continue
		}
		at := slices.IndexFunc(now.Columns, func(other *Column) bool { return other.Ref() == c.Ref() })
		if at < 0 || now.Columns[at].SQLType == c.SQLType {
			continue
		}
		is := now.Columns[at].Enum()
		if is != nil && slices.ContainsFunc(was.Labels, func(label string) bool { return is.Check(label) != nil }) {
			return false
		}
	}
	return true
}
