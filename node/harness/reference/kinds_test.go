package reference

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes/schema"
)

var kindsIntro = quoted(`# Kinds of table

A table's kind is the set of its traits. A table with several traits supports what all of them support, and a table with
none supports everything. A statement or command that a table doesn't support is refused before it changes anything.
The exception is that snapshots and backups have a memory table's definition without its rows, and a restore says so.

| Trait | How a table gets it |
|---|---|
| counters | columns of the type [´counter´](../developing/lwt-counters-batches.md) |
| memory | [´WITH memory = true´](../developing/memory-and-lookup-tables.md) |
| lookup | [´WITH replicated = 'everywhere'´](../developing/memory-and-lookup-tables.md) |
| series | [´WITH series = {…}´](../developing/time-series.md) |
| log | a series table [without a ´PRIMARY KEY´](../developing/time-series.md#log-tables) |
| rollups | a series table with ´'keep_rollup'´ |
| ordered | [´WITH ordered = true´](../developing/ordered-tables.md) |
| compact | ´WITH COMPACT STORAGE´ |
| items | [DynamoDB's CreateTable](../developing/dynamodb.md) |
| bucket | [S3's CreateBucket](../developing/s3.md) |
| transactional | [´WITH transactional_mode = 'mixed_reads'´](../developing/transactions.md), or ´CREATE TABLE´ in a schema |
| change log | [´WITH cdc = true´](../developing/changes.md) |
| history | [´WITH history = '7d'´](../developing/history.md) |

´ALTER TABLE´ can switch the last three on and off. A unique index requires a transactional table. Consumers and a restore
to a time require a change log, and undo requires a history.
`)

var companionsSection = quoted(`
## Companions

Two kinds of table keep a part of their data in a second table, their companion:

| Owner | Companion |
|---|---|
| the series table ´cpu´, with ´'rollup': '1h'´ and ´'keep_rollup'´ | ´cpu_1h´ has the rollups of its expired points |
| the bucket ´s3.photos´ | ´s3.photos__chunks´ has the data of its large objects |

´RENAME´, ´TRUNCATE´, ´DROP TABLE´, permissions, snapshots, backups and restores of the owner include its companion.
A statement that renames, truncates or drops only the companion succeeds with a warning, and the owner then lacks that data.
Chunks that were renamed with their bucket are dropped only with it, so that a script which swaps buckets table by table loses nothing.

´ALTER TABLE´ of a companion cannot drop, rename or retype a column that the owner uses, or remove a mask that comes from the owner:
alter the owner instead. It may add columns and set options. A constraint, or a further mask on rollups, gets a warning.
Renaming masked rollups alone requires ´ALTER´ on the owner, or ´UNMASK´.

The catalog ties a companion to its owner's ID. A table becomes a companion when it has the companion's name and columns,
so the output of ´DESCRIBE´ creates the same pair again. A table with that name but other columns stays independent. So does
the companion of an earlier table, until you rename it and rename it back. The statement that causes such a clash gets a
warning. Until the name is free, the series table keeps all its points, and the bucket accepts only small objects.
`)

// featureName returns the name that the rest of the manual uses.
func featureName(f schema.Feature) string {
	switch f {
	case schema.TraitEverywhere:
		return "lookup"
	case schema.TraitKeyless:
		return "log"
	}
	return f.String()
}

func kindsPage() string {
	p := newPage(kindsIntro)
	columns := []string{""}
	for _, trait := range schema.Traits() {
		columns = append(columns, featureName(trait))
	}
	section := func(heading string, features []schema.Feature) {
		p.table(heading, "", columns...)
		for _, f := range features {
			cells := []string{featureName(f)}
			for _, trait := range schema.Traits() {
				cells = append(cells, map[bool]string{true: "yes", false: "no"}[trait.Supports(f) == nil])
			}
			if at := slices.Index(schema.Traits(), f); at >= 0 {
				cells[1+at] = ""
			}
			p.row(cells...)
		}
	}
	section("## Traits that combine", schema.Traits())
	section("## Operations", schema.Operations())
	return p.String() + companionsSection
}
