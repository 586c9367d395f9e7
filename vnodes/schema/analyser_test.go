package schema

import (
	"slices"
	"strings"
	"testing"
)

func TestTerms(t *testing.T) {
	sasi := func(class string, more ...string) *Index {
		x := &Index{Using: "SASIIndex", Options: map[string]string{"analyzer_class": class}}
		for i := 0; i < len(more); i += 2 {
			x.Options[more[i]] = more[i+1]
		}
		return x
	}
	sai := func(options ...string) *Index {
		x := &Index{Using: "sai", Options: map[string]string{}}
		for i := 0; i < len(options); i += 2 {
			x.Options[options[i]] = options[i+1]
		}
		return x
	}
	for name, c := range map[string]struct {
		x    *Index
		text string
		want []string // nil: the index compares texts as they are
	}{
		"plain":                {&Index{}, "Ab", nil},
		"attached":             {sai("case_sensitive", "true", "normalize", "false"), "Ab", nil},
		"any case":             {sai("case_sensitive", "False"), "ÀB", []string{"àb"}},
		"normal":               {sai("normalize", "true"), "e\u0301", []string{"é"}},
		"without marks":        {sai("ascii", "true"), "Łódź, Straße", []string{"Lodz, Strasse"}},
		"cut at commas":        {sasi(DelimiterAnalyser), "a,B,,c", []string{"a", "B", "c"}},
		"cut at a delimiter":   {sasi(DelimiterAnalyser, "delimiter", "░"), "░a,b░c░", []string{"a,b", "c"}},
		"not analysed":         {sasi(DelimiterAnalyser, "analyzed", "false"), "a,b", nil},
		"words":                {sasi(WordAnalyser), "Don't, e\u0301-3.14 " + strings.Repeat("x", maxWordRunes+1), []string{"Don't", "é", "3.14"}},
		"stems":                {sasi(WordAnalyser, "tokenization_locale", "en_US", "tokenization_enable_stemming", "true", "tokenization_skip_stop_words", "true"), "the foxes agreed", []string{"fox", "agre"}},
		"whole":                {sasi(WholeValueAnalyser), "Ab", nil},
		"whole, in any case":   {sasi(WholeValueAnalyser, "case_sensitive", "false"), "Ab c", []string{"ab c"}},
		"whole, in lower case": {sasi(WholeValueAnalyser, "normalize_lowercase", "true"), "Ab", []string{"ab"}},
	} {
		if c.x.Analyses() != (c.want != nil) {
			t.Errorf("%s: Analyses is %t", name, c.x.Analyses())
		}
		if c.want == nil {
			c.want = []string{c.text}
		}
		if got := c.x.Terms(c.text); !slices.Equal(got, c.want) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestOlderReleasesGetNoIndexOfWords(t *testing.T) {
	ch := &Change{Op: CreateIndex, Index: IndexDef{Using: ClassSASI, Options: map[string]string{"analyzed": "true"}}}
	if back, err := DecodeChange(ch.Append(nil)); err != nil || back.Version() != 5 {
		t.Errorf("%+v, %v", back, err)
	}
}
