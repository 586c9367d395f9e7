package schema

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/dbname"
)

// A property is a text that a keyspace keeps about itself or one of its objects, and that no replica needs.
//
// Invariant: the object of every property exists. A change that drops or renames the object removes the property, and
// SQL's ALTER statements set it again under the new name.

// MaxPropertyBytes bounds all properties of a keyspace together.
const MaxPropertyBytes = 512 << 10

// PropertyKind says what a property is. Only append to this list: it is stored.
type PropertyKind uint8

// The kinds of property. Tables and their columns keep their own comments.
const (
	Extension         PropertyKind = iota + 1 // Name; the text is its version
	DatabaseComment                           // in the keyspace of the schema public
	SchemaComment                             // has no Name
	TypeComment                               // Name: an enum
	ViewComment                               // Name: a SQL view; Part: one of its columns, or ""
	SequenceComment                           // Name: a sequence, or with Part a table and its serial column
	IndexComment                              // Name: the table; Part: the index
	ConstraintComment                         // Name: the table; Part: the constraint
	DatabaseSetting                           // Name; the text is name=value. In the keyspace of the schema public
	DatabaseLocale                            // like DatabaseComment; Name: lc_collate or lc_ctype; the text is C
)

// PropertyKey names a property. The field names are stored.
type PropertyKey struct {
	Kind       PropertyKind
	Name, Part string
}

// Property is a key with its text. In a change, an empty text removes the property. The field names are stored.
type Property struct {
	Key  PropertyKey
	Text string
}

// SortedProperties returns the keyspace's properties in the order of their keys.
func (k *Keyspace) SortedProperties() (list []Property) {
	for key, text := range k.Properties {
		list = append(list, Property{key, text})
	}
	slices.SortFunc(list, func(a, b Property) int {
		return cmp.Or(cmp.Compare(a.Key.Kind, b.Key.Kind), cmp.Compare(a.Key.Name, b.Key.Name),
			cmp.Compare(a.Key.Part, b.Key.Part))
	})
	return list
}

// DeclaredProperties returns those of SortedProperties that a statement can set.
func (k *Keyspace) DeclaredProperties() []Property {
	return slices.DeleteFunc(k.SortedProperties(), func(p Property) bool { return p.Key == compatibility06.Key })
}

// SettingsOf returns the names and values with which the sessions of a database begin, in the order of the names.
func (c *Catalog) SettingsOf(database string) (list [][2]string) {
	if !c.HasDatabase(database) {
		return nil
	}
	for key, text := range c.Keyspaces[dbname.Keyspace(database, dbname.Public)].Properties {
		if key.Kind == DatabaseSetting && key != compatibility06.Key {
			list = append(list, [2]string{key.Name, strings.TrimPrefix(text, key.Name+"=")})
		}
	}
	slices.SortFunc(list, func(a, b [2]string) int { return cmp.Compare(a[0], b[0]) })
	return list
}

// HasObject reports whether the object of a property exists.
func (k *Keyspace) HasObject(key PropertyKey) bool {
	switch t := k.Tables.Get(key.Name); key.Kind {
	case DatabaseComment, DatabaseSetting, DatabaseLocale:
		return k.Place.Database != "" && k.Principal() == k.Name
	case TypeComment:
		return k.Enums[key.Name] != nil
	case ViewComment:
		return k.SQLViews[key.Name] != ""
	case SequenceComment:
		return t != nil && (t.Options.IsSequence() || t.byName[key.Part] != nil && hasSequence(t.byName[key.Part]))
	case IndexComment:
		return t != nil && (t.HiddenKey() == nil && t.KeyName() == key.Part ||
			slices.ContainsFunc(t.Indexes, func(x *Index) bool { return x.Name == key.Part }))
	case ConstraintComment:
		return t != nil && t.HasConstraint(key.Part)
	}
	return true
}

// withProperties returns a changed copy of some properties, or nil if none are left.
func withProperties(old map[PropertyKey]string, changes []Property) map[PropertyKey]string {
	next := map[PropertyKey]string{}
	maps.Copy(next, old)
	for _, p := range changes {
		if next[p.Key] = p.Text; p.Text == "" {
			delete(next, p.Key)
		}
	}
	if len(next) == 0 {
		return nil
	}
	return next
}

// setProperties accepts an object that is gone, because a draft may have dropped it from a staged table.
func (e *edit) setProperties() (Target, error) {
	const overhead = 32 // bytes of a stored property without its texts
	k, err := e.keyspace()
	if err != nil {
		return Target{}, err
	}
	next, size := withProperties(k.Properties, e.ch.More.Properties), 0
	if maps.Equal(next, k.Properties) {
		return Target{}, nil
	}
	for key, text := range next {
		size += overhead + len(key.Name) + len(key.Part) + len(text)
	}
	if size > MaxPropertyBytes {
		return Target{}, invalid("The comments in %s, other than those of tables and their columns, "+
			"may have at most %d KiB together", k.Title(), MaxPropertyBytes>>10)
	}
	e.own(k).Properties = next
	return Target{"UPDATED", "KEYSPACE", k.Name, "", ""}, nil
}

// pruneProperties removes the properties whose objects the change has removed.
func (e *edit) pruneProperties() {
	k := e.next.Keyspaces[e.ch.Keyspace]
	if k == nil {
		return
	}
	var gone []Property
	for key := range k.Properties {
		if !k.HasObject(key) {
			gone = append(gone, Property{Key: key})
		}
	}
	if gone != nil {
		e.own(k).Properties = withProperties(k.Properties, gone)
	}
}
