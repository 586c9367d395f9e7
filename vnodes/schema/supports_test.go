package schema

import (
	"slices"
	"testing"
)

// withTrait changes a CREATE TABLE so that the table has a trait. Traits that need their own columns are missing.
var withTrait = map[Feature]func(*Change){
	TraitCounters:      func(c *Change) { c.Columns[len(c.Columns)-1].Type = "counter" },
	TraitMemory:        func(c *Change) { c.Options["memory"] = "true" },
	TraitEverywhere:    func(c *Change) { c.Options[optionReplicated] = "everywhere" },
	TraitSeries:        func(c *Change) { c.Options[optionSeries] = keptRollups },
	TraitRollups:       func(c *Change) { c.Options[optionSeries] = keptRollups },
	TraitOrdered:       func(c *Change) { c.Options[OptionOrdered] = "true" },
	TraitCompact:       func(c *Change) { c.More.Compact = true },
	TraitTransactional: func(c *Change) { c.Options[OptionTransactionalMode] = ModeMixedReads },
	TraitChangeLog:     func(c *Change) { c.Options[OptionCDC] = `{"enabled":"true"}` },
	TraitHistory:       func(c *Change) { c.Options[OptionHistory] = "1h" },
}

func TestCreateTableFollowsTheRules(t *testing.T) {
	c := apply(t, Empty(), simple("ks"))
	for a, first := range withTrait {
		for b, second := range withTrait {
			ch := with(table(pk("host", "text"), timeColumn("timestamp"), reg("v", "double")))
			ch.More.Log = &LogChange{Time: 1}
			first(&ch)
			second(&ch)
			next, _, err := c.Apply(&ch, c.Epoch+1)
			if want := a.Supports(b); (err == nil) != (want == nil) {
				t.Errorf("%s and %s: CREATE TABLE says %v, and the rules %v", a, b, err, want)
			} else if err == nil {
				if got := next.Keyspaces["ks"].Tables.Get("t"); !got.Has(a) || !got.Has(b) {
					t.Errorf("%s and %s: the table has only %t and %t", a, b, got.Has(a), got.Has(b))
				}
			}
		}
	}
}

func TestRulesAreComplete(t *testing.T) {
	for _, f := range slices.Concat(Traits(), Operations()) {
		if about := features[f]; about.name == "" || about.subject == "" || (about.tables != "") != (f < firstOperation) {
			t.Errorf("feature %d is described as %+v", f, about)
		}
	}
	for _, a := range Traits() {
		for _, b := range Traits() {
			if (a.Supports(b) == nil) != (b.Supports(a) == nil) {
				t.Errorf("%s with %s: %v, but the reverse: %v", a, b, a.Supports(b), b.Supports(a))
			}
		}
	}
}
