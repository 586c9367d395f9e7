package schema

import (
	"cmp"
	"fmt"
	"slices"
)

// refusal says that the tables with a trait cannot have or do some features. A feature that requires one of those is
// refused too, and between two traits the rule holds in both directions.
type refusal struct {
	trait    Feature
	features []Feature
	advice   string // follows the usual message
	message  string // replaces it, where Cassandra has its own
	kind     error  // ErrConfig or ErrInvalid; by default the first for a trait, and the second for an operation
}

// refusals are the rules of what combines. All that they leave out does. Those that Apply checks are part of the state
// machine: a new one must not refuse what the metadata log has accepted.
var refusals = []refusal{
	{trait: TraitCounters, features: []Feature{TraitTransactional, TraitChangeLog, FeatureGlobalIndex, FeatureView}},
	{trait: TraitCounters, features: []Feature{FeatureLocalIndex}, message: "Secondary indexes on counter tables aren't supported"},

	{trait: TraitMemory, features: []Feature{TraitTransactional, TraitChangeLog, FeatureGlobalIndex, FeatureView}},
	{trait: TraitMemory, features: []Feature{FeatureSnapshot, FeatureBackup, FeatureMerge, FeatureMount}},

	{trait: TraitEverywhere, features: []Feature{TraitTransactional, TraitChangeLog, FeatureGlobalIndex}},
	{trait: TraitEverywhere, features: []Feature{FeatureView}, advice: ": use an index"},

	{trait: TraitSeries, features: []Feature{TraitCounters}, advice: ": write points, and add them with sum()", kind: ErrInvalid},
	{trait: TraitSeries, features: []Feature{TraitCompact}, kind: ErrInvalid},
	{trait: TraitSeries, features: []Feature{TraitMemory, TraitTransactional, TraitChangeLog, FeatureGlobalIndex}},
	{trait: TraitSeries, features: []Feature{FeatureView}, advice: ": use the series sub-option 'rollup'"},
	{trait: TraitKeyless, features: []Feature{TraitRollups}, advice: ": give the table a PRIMARY KEY"},
	{trait: TraitKeyless, features: []Feature{FeatureLocalIndex}, advice: ": SQL filters on any column without an index"},

	{trait: TraitOrdered, features: []Feature{TraitMemory, TraitEverywhere, TraitSeries, TraitItems}},
	{trait: TraitOrdered, features: []Feature{TraitHistory}, advice: "; the change log (cdc) is"},
	{trait: TraitOrdered, features: []Feature{FeatureView}, advice: ": use an index"},

	{trait: TraitCompact, features: []Feature{FeatureAddColumn}, message: "Cannot add new column to a COMPACT STORAGE table"},
	{trait: TraitCompact, features: []Feature{FeatureDropColumn}, message: "Cannot drop columns from a COMPACT STORAGE table"},

	{trait: TraitItems, features: []Feature{TraitCounters, TraitMemory, TraitEverywhere, TraitSeries, TraitCompact}, kind: ErrInvalid},
	{trait: TraitItems, features: []Feature{FeatureAddColumn, FeatureDropColumn, FeatureRenameColumn},
		advice: ": an item's attributes need no columns"},

	{trait: TraitBucket, features: []Feature{TraitCounters, TraitSeries, TraitCompact, TraitItems}, kind: ErrInvalid},
}

// traitOptions are the options that errors about a trait point at.
var traitOptions = map[Feature]string{
	TraitMemory: "memory", TraitEverywhere: optionReplicated, TraitSeries: optionSeries, TraitRollups: optionSeries,
	TraitOrdered: OptionOrdered, TraitItems: OptionDynamoDB, TraitTransactional: OptionTransactionalMode,
	TraitChangeLog: OptionCDC, TraitHistory: OptionHistory,
}

// Supports returns nil if the table's kind allows a feature, and otherwise an error that names both. The table may
// still lack a trait that the feature requires, and that ALTER TABLE can give it.
func (t *Table) Supports(f Feature) error { return supports(t.Has, f) }

// Advice is the end of a message about a table that lacks this trait. It has the statement that sets the trait's options,
// after a purpose such as "To begin one". If the table's kind rules the trait out, it says that instead.
func (f Feature) Advice(t *Table, purpose, options string) string {
	if err := t.Supports(f); err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%s, run ALTER TABLE %s WITH %s", purpose, t.QuotedName(), options)
}

// Supports is Table.Supports for a table that has only this trait, and those that it requires.
func (f Feature) Supports(other Feature) error {
	return supports(func(trait Feature) bool { return slices.Contains(f.withRequired(), trait) }, other)
}

func supports(has func(Feature) bool, wanted Feature) error {
	for _, f := range wanted.withRequired() {
		for i := range refusals {
			r := &refusals[i]
			if slices.Contains(r.features, f) && has(r.trait) {
				return r.errorOf(wanted, r.trait)
			}
			if at := slices.IndexFunc(r.features, has); r.trait == f && at >= 0 {
				return r.errorOf(wanted, r.features[at])
			}
		}
	}
	return nil
}

func (r *refusal) errorOf(f, trait Feature) error {
	e := &Error{Kind: cmp.Or(r.kind, ErrConfig), Msg: r.message}
	if e.Msg == "" {
		e.Msg = fmt.Sprintf("%s not supported on %s", features[f].subject, features[trait].tables)
	}
	if slices.Contains(r.features, f) {
		e.Msg += r.advice
	}
	if f >= firstOperation {
		e.Kind = ErrInvalid
	}
	if option := traitOptions[f]; option != "" {
		e.About = "WITH " + option
	}
	return e
}

// checkTraits is what has to hold of a table's kind after CREATE TABLE and after ALTER TABLE.
func (t tableBuilder) checkTraits() error {
	for i := range refusals {
		r := &refusals[i]
		if at := slices.IndexFunc(r.features, t.Has); at >= 0 && t.Has(r.trait) {
			return r.errorOf(r.features[at], r.trait)
		}
	}
	return nil
}
