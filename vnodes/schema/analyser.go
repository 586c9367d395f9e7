package schema

import (
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"
)

// Analysers of SASI indexes, by their full names.
const (
	analyserPackage    = "org.apache.cassandra.index.sasi.analyzer."
	DelimiterAnalyser  = analyserPackage + "DelimiterAnalyzer"
	WordAnalyser       = analyserPackage + "StandardAnalyzer"
	WholeValueAnalyser = analyserPackage + "NonTokenizingAnalyzer"
)

// Analyses reports whether the index compares texts otherwise than as they are: by Terms. One of a key column doesn't, as in Cassandra.
func (x *Index) Analyses() bool {
	if x.Class() == ClassSAI {
		return x.folds("case_sensitive") || x.is("normalize") || x.is("ascii")
	}
	return x.Cuts() || x.lowers()
}

// Cuts reports whether a text has several terms, of which one has to match.
func (x *Index) Cuts() bool { return x.analyser() == DelimiterAnalyser || x.HasWords() }

// HasWords reports whether these terms are the text's words.
func (x *Index) HasWords() bool { return x.analyser() == WordAnalyser }

func (x *Index) analyser() string {
	if x.Class() != ClassSASI || x.Options["analyzed"] != "" && !x.is("analyzed") {
		return ""
	}
	if x.Options["analyzer_class"] == "" && x.is("analyzed") {
		return WordAnalyser
	}
	return x.Options["analyzer_class"]
}

func (x *Index) lowers() bool {
	return x.analyser() == WholeValueAnalyser && (x.folds("case_sensitive") || x.is("normalize_lowercase") || x.is("normalize_uppercase"))
}

func (x *Index) is(option string) bool { return strings.EqualFold(x.Options[option], "true") }

func (x *Index) folds(option string) bool { return x.Options[option] != "" && !x.is(option) }

// Terms gives what is compared of a text: of one that is stored, and of one that is looked for.
func (x *Index) Terms(text string) []string {
	switch {
	case x.HasWords():
		return x.words(text)
	case x.Cuts():
		delimiter := x.Options["delimiter"]
		if delimiter == "" {
			delimiter = ","
		}
		return strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(delimiter, r) })
	case x.lowers():
		return []string{strings.ToLower(text)}
	case x.Class() != ClassSAI:
		return []string{text}
	}
	if x.folds("case_sensitive") {
		text = strings.ToLower(text)
	}
	if x.is("normalize") {
		text = norm.NFC.String(text)
	}
	if x.is("ascii") {
		text = toASCII(text)
	}
	return []string{text}
}

// letters are those that are no letter of ASCII with a mark.
var letters = strings.NewReplacer("ß", "ss", "ẞ", "SS", "æ", "ae", "Æ", "AE", "œ", "oe", "Œ", "OE", "ø", "o", "Ø", "O", "ł", "l", "Ł", "L", "đ", "d", "Đ", "D",
	"ð", "d", "Ð", "D", "þ", "th", "Þ", "TH", "ı", "i", "ħ", "h", "Ħ", "H", "ŧ", "t", "Ŧ", "T")

// toASCII takes marks off letters.
func toASCII(text string) string {
	return letters.Replace(strings.Map(func(r rune) rune {
		if unicode.Is(unicode.Mn, r) {
			return -1
		}
		return r
	}, norm.NFKD.String(text)))
}
