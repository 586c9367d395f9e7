package schema

import "strings"

// Feature is a trait of a table, or an operation on it. A table's kind is the set of its traits. Traits follow from its
// definition and are not stored, so the numbers may change.
//
// The table refusals says which features combine. Schema changes are checked against it, the manual's matrix is
// printed from it, and node/harness/kinds tries each of its cells.
type Feature uint8

// The traits.
const (
	TraitCounters Feature = iota
	TraitMemory
	TraitEverywhere
	TraitSeries
	TraitKeyless
	TraitRollups
	TraitOrdered
	TraitCompact
	TraitItems
	TraitBucket
	TraitTransactional
	TraitChangeLog
	TraitHistory
	firstOperation
)

// The operations.
const (
	FeatureAddColumn = firstOperation + iota
	FeatureDropColumn
	FeatureRenameColumn
	FeatureRename
	FeatureTruncate
	FeatureDrop
	FeatureGrants
	FeatureMasks
	FeatureLocalIndex
	FeatureGlobalIndex
	FeatureUniqueIndex
	FeatureView
	FeatureSnapshot
	FeatureBackup
	FeatureMerge
	FeatureRestoreToTime
	FeatureMount
	FeatureImport
	FeatureUnloadAndLoad
	FeatureUndo
	FeatureConsumers
	featureCount
)

// features describes each feature.
var features = [featureCount]struct {
	name     string
	tables   string    // of a trait: the tables that have it
	subject  string    // begins the sentence "… not supported on"
	requires []Feature // the traits without which a table cannot have or do it
}{
	TraitCounters:   {name: "counters", tables: "counter tables", subject: "Counters are"},
	TraitMemory:     {name: "memory", tables: "memory tables", subject: "The option memory is"},
	TraitEverywhere: {name: "everywhere", tables: "tables that are replicated everywhere", subject: "The option replicated is"},
	TraitSeries:     {name: "series", tables: "series tables", subject: "The option series is"},
	TraitKeyless:    {"keyless", "log tables", "A series table without a key is", []Feature{TraitSeries}},
	TraitRollups:    {"rollups", "tables with 'keep_rollup'", "Rollups are", []Feature{TraitSeries}},
	TraitOrdered:    {name: "ordered", tables: "ordered tables", subject: "The option ordered is"},
	TraitCompact:    {name: "compact", tables: "COMPACT STORAGE tables", subject: "COMPACT STORAGE is"},
	TraitItems:      {name: "items", tables: "item tables", subject: "The option dynamodb is"},
	TraitBucket:     {name: "bucket", tables: "S3 buckets", subject: "A bucket is"},

	TraitTransactional: {name: "transactional", tables: "transactional tables", subject: "Transactions are"},
	TraitChangeLog:     {name: "change log", tables: "tables with a change log", subject: "A change log is"},
	TraitHistory:       {"history", "tables with a history", "History is", []Feature{TraitChangeLog}},

	FeatureAddColumn:     {name: "add column", subject: "Adding a column is"},
	FeatureDropColumn:    {name: "drop column", subject: "Dropping a column is"},
	FeatureRenameColumn:  {name: "rename column", subject: "Renaming a column is"},
	FeatureRename:        {name: "rename", subject: "Renaming is"},
	FeatureTruncate:      {name: "truncate", subject: "TRUNCATE is"},
	FeatureDrop:          {name: "drop", subject: "DROP TABLE is"},
	FeatureGrants:        {name: "grant and revoke", subject: "Permissions are"},
	FeatureMasks:         {name: "mask", subject: "Masks are"},
	FeatureLocalIndex:    {name: "local index", subject: "Secondary indexes are"},
	FeatureGlobalIndex:   {name: "global index", subject: "Global indexes are"},
	FeatureUniqueIndex:   {name: "unique index", subject: "Unique indexes are", requires: []Feature{TraitTransactional}},
	FeatureView:          {name: "materialized view", subject: "Materialized views are"},
	FeatureSnapshot:      {name: "snapshot", subject: "Snapshots of rows are"},
	FeatureBackup:        {name: "backup and restore", subject: "Backups of rows are"},
	FeatureMerge:         {name: "merge", subject: "Merging a backup is"},
	FeatureRestoreToTime: {name: "restore to a time", subject: "A restore to a time is", requires: []Feature{TraitChangeLog}},
	FeatureMount:         {name: "mount", subject: "Mounting a backup is"},
	FeatureImport:        {name: "import", subject: "Importing is"},
	FeatureUnloadAndLoad: {name: "unload and load", subject: "Loading is"},
	FeatureUndo:          {name: "undo", subject: "Undo is", requires: []Feature{TraitHistory}},
	FeatureConsumers:     {name: "consumers", subject: "Reading changes is", requires: []Feature{TraitChangeLog}},
}

// traitHelp says what each trait is for, and how a table gets it: by an option of the table options, or otherwise.
var traitHelp = [firstOperation]struct{ purpose, option, otherwise string }{
	TraitCounters:      {purpose: "numbers that many clients add to", otherwise: "columns of the type counter"},
	TraitMemory:        {purpose: "caches and other rows that may be lost", option: "memory"},
	TraitEverywhere:    {purpose: "small lookup tables that every node reads locally", option: optionReplicated},
	TraitSeries:        {purpose: "measurements and events, stored by time", option: optionSeries},
	TraitKeyless:       {purpose: "logs, whose rows are only added", otherwise: "a series table without PRIMARY KEY"},
	TraitRollups:       {purpose: "aggregates that outlive their points", otherwise: "a series table with 'keep_rollup'"},
	TraitOrdered:       {purpose: "reading ranges of partition keys in order", option: OptionOrdered},
	TraitCompact:       {purpose: "tables of old Cassandra applications", otherwise: "WITH COMPACT STORAGE"},
	TraitItems:         {purpose: "the items of DynamoDB clients", otherwise: "DynamoDB's CreateTable"},
	TraitBucket:        {purpose: "files and other large objects", otherwise: "S3's CreateBucket"},
	TraitTransactional: {"transactions and unique indexes", OptionTransactionalMode, "CREATE TABLE in a schema"},
	TraitChangeLog:     {purpose: "following a table's changes", option: OptionCDC},
	TraitHistory:       {purpose: "reading the past, and undoing mistakes", option: OptionHistory},
}

// Help returns what a trait is for, and the ways in which a table gets it.
func (f Feature) Help() (purpose string, ways []string) {
	h := traitHelp[f]
	if h.option != "" {
		ways = append(ways, "WITH "+h.option+" = "+options[h.option].example)
	}
	if h.otherwise != "" {
		ways = append(ways, h.otherwise)
	}
	return h.purpose, ways
}

// PlainKind is the kind of a table without traits.
const PlainKind = "plain"

// KindName returns the names of the table's traits, with commas between them, or PlainKind.
func (t *Table) KindName() string {
	var names []string
	for trait := range firstOperation {
		if t.Has(trait) {
			names = append(names, trait.String())
		}
	}
	if names == nil {
		return PlainKind
	}
	return strings.Join(names, ", ")
}

// Traits returns all traits.
func Traits() []Feature { return featuresBetween(0, firstOperation) }

// Operations returns all operations.
func Operations() []Feature { return featuresBetween(firstOperation, featureCount) }

func featuresBetween(first, end Feature) (list []Feature) {
	for f := first; f < end; f++ {
		list = append(list, f)
	}
	return list
}

// String returns the feature's name in the manual.
func (f Feature) String() string { return features[f].name }

// withRequired returns the feature and the traits that it requires.
func (f Feature) withRequired() []Feature {
	all := []Feature{f}
	for _, required := range features[f].requires {
		all = append(all, required.withRequired()...)
	}
	return all
}

// Has reports whether the table has a trait.
func (t *Table) Has(trait Feature) bool {
	switch trait {
	case TraitCounters:
		return t.IsCounter()
	case TraitMemory:
		return t.Options.Memory
	case TraitEverywhere:
		return t.Options.Everywhere()
	case TraitSeries:
		return t.Options.Extra[optionSeries] != ""
	case TraitKeyless:
		return t.IsLog()
	case TraitRollups:
		return t.Series != nil && t.Series.KeepRollup > 0
	case TraitOrdered:
		return t.Options.Extra[OptionOrdered] != ""
	case TraitCompact:
		return t.Compact
	case TraitItems:
		return t.Options.HasItems()
	case TraitBucket:
		return BucketRecords.Fits(t)
	case TraitTransactional:
		return t.Transactional()
	case TraitChangeLog:
		return t.Log != nil
	case TraitHistory:
		return t.Log != nil && t.Log.Keep > 0
	}
	return false
}
