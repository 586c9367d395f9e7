// Package collation orders text by the rules of a language, as PostgreSQL's ICU collations do.
//
// All collations are deterministic: only equal bytes compare as equal. So keys, indexes, joins and groups ignore them,
// and no sort key is ever stored. Start reading at Collation.Key.
package collation

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"sync"

	"golang.org/x/text/cases"
	"golang.org/x/text/collate"
	"golang.org/x/text/language"
)

// locales are those in which x/text orders Latin letters as ICU does. Its rules for others, such as Danish, differ.
const locales = `und ca ca-ES cs cs-CZ de de-AT de-CH de-DE en en-AU en-CA en-GB en-US es es-ES es-MX fr fr-FR ga ga-IE
	hu hu-HU id id-ID is is-IS it it-IT ms ms-MY nl nl-NL pl pl-PL pt pt-BR pt-PT ro ro-RO sk sk-SK sl sl-SI sv sv-SE tr tr-TR`

// Collation is the rules of a language. It is safe for concurrent use.
type Collation struct {
	tag       language.Tag
	collators sync.Pool
}

type collator struct {
	*collate.Collator
	buffer collate.Buffer
}

var byName = sync.OnceValue(func() map[string]*Collation {
	all := map[string]*Collation{}
	for locale := range strings.FieldsSeq(locales) {
		base, _, _ := strings.Cut(locale, "-")
		all[locale+"-x-icu"] = &Collation{tag: language.Make(base)}
	}
	return all
})

// Named returns the collation of a language, such as sv-x-icu, or nil.
func Named(name string) *Collation { return byName()[name] }

// Names returns the names that Named knows, in order.
func Names() []string { return slices.Sorted(maps.Keys(byName())) }

// IsByCodePoint reports whether a name stands for the default order.
func IsByCodePoint(name string) bool {
	return slices.Contains([]string{"default", "C", "POSIX", "ucs_basic", "C.utf8"}, name)
}

// A key is the text's weights with each 0 escaped, then endOfWeights, and then the text, which breaks ties.
const escapedZero, endOfWeights = "\x00\xff", "\x00\x00"

// Key returns bytes whose order is that of the texts.
func (c *Collation) Key(text string) string {
	with, ok := c.collators.Get().(*collator)
	if !ok {
		with = &collator{Collator: collate.New(c.tag)}
	}
	defer c.collators.Put(with)
	with.buffer.Reset()
	weights := with.KeyFromString(&with.buffer, text)
	return string(bytes.ReplaceAll(weights, []byte{0}, []byte(escapedZero))) + endOfWeights + text
}

// TextOf is the inverse of Key.
func TextOf(key string) string {
	_, text, _ := strings.Cut(key, endOfWeights)
	return text
}

// Lower returns a text in lower case.
func (c *Collation) Lower(text string) string { return cases.Lower(c.tag).String(text) }

// Upper returns a text in upper case.
func (c *Collation) Upper(text string) string { return cases.Upper(c.tag).String(text) }

// Title returns a text in which only the first letter of each word is in upper case.
func (c *Collation) Title(text string) string { return cases.Title(c.tag).String(text) }

// Exists reports whether COLLATE accepts a name.
func Exists(name string) bool { return IsByCodePoint(name) || Named(name) != nil }
