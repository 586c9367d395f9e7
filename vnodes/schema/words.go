package schema

import (
	"embed"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"github.com/blevesearch/snowballstem"
	"github.com/blevesearch/snowballstem/danish"
	"github.com/blevesearch/snowballstem/dutch"
	"github.com/blevesearch/snowballstem/english"
	"github.com/blevesearch/snowballstem/finnish"
	"github.com/blevesearch/snowballstem/french"
	"github.com/blevesearch/snowballstem/german"
	"github.com/blevesearch/snowballstem/hungarian"
	"github.com/blevesearch/snowballstem/italian"
	"github.com/blevesearch/snowballstem/norwegian"
	"github.com/blevesearch/snowballstem/portuguese"
	"github.com/blevesearch/snowballstem/romanian"
	"github.com/blevesearch/snowballstem/russian"
	"github.com/blevesearch/snowballstem/spanish"
	"github.com/blevesearch/snowballstem/swedish"
	"github.com/blevesearch/snowballstem/turkish"
	"github.com/clipperhouse/uax29/v2/words"
	"golang.org/x/text/unicode/norm"
)

// Words and stems are stored as terms: with other lists, stemmers or word boundaries, indexes that exist would miss rows.

// maxWordRunes bounds a word, as in Cassandra: longer ones are left out.
const maxWordRunes = 255

// stemmers are Snowball's, by language.
var stemmers = map[string]func(*snowballstem.Env) bool{
	"da": danish.Stem, "de": german.Stem, "en": english.Stem, "es": spanish.Stem, "fi": finnish.Stem,
	"fr": french.Stem, "hu": hungarian.Stem, "it": italian.Stem, "nl": dutch.Stem, "no": norwegian.Stem,
	"pt": portuguese.Stem, "ro": romanian.Stem, "ru": russian.Stem, "sv": swedish.Stem, "tr": turkish.Stem,
}

//go:embed stopwords/*.txt
var stopWordFiles embed.FS

// stopWords gives the stop words, by language.
var stopWords = sync.OnceValue(func() map[string]map[string]bool {
	all := map[string]map[string]bool{}
	files, _ := stopWordFiles.ReadDir("stopwords") // what is embedded can be read
	for _, f := range files {
		text, _ := stopWordFiles.ReadFile("stopwords/" + f.Name())
		set := map[string]bool{}
		for word := range strings.FieldsSeq(string(text)) {
			set[word] = true
		}
		all[strings.TrimSuffix(f.Name(), ".txt")] = set
	}
	return all
})

// words are the terms of StandardAnalyzer: a text is cut at Unicode's word boundaries (UAX #29); then come case, stop words and stems, in this order.
func (x *Index) words(text string) (terms []string) {
	locale := x.Options["tokenization_locale"]
	language := strings.ToLower(locale[:min(len(locale), 2)])
	lower, upper := x.is("tokenization_normalize_lowercase"), x.is("tokenization_normalize_uppercase")
	skips, stems := x.is("tokenization_skip_stop_words"), x.is("tokenization_enable_stemming")
	for cut := words.FromString(text); cut.Next(); {
		word := cut.Value()
		switch {
		case !strings.ContainsFunc(word, isWordRune) || utf8.RuneCountInString(word) > maxWordRunes:
			continue
		case lower:
			word = strings.ToLower(word)
		case upper:
			word = strings.ToUpper(word)
		}
		if word = norm.NFC.String(word); skips && stopWords()[language][word] {
			continue
		}
		if stem := stemmers[language]; stems && stem != nil {
			env := snowballstem.NewEnv(word)
			stem(env)
			word = env.Current()
		}
		terms = append(terms, word)
	}
	return terms
}

func isWordRune(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }
