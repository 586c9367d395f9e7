package reference

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/cli"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/vnodes/schema"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the generated pages of docs/reference")

const rewriteCommand = "go test ./node/harness/reference -rewrite"

func TestPagesAreCurrent(t *testing.T) {
	n := startNode(t)
	for name, text := range map[string]string{
		"commands.md":      commandsIntro + cli.Markdown(cli.Commands(nil)),
		"settings.md":      settingsPage(),
		"functions.md":     functionsIntro + functionTables("CQL", plan.FunctionDocs()) + functionTables("SQL", sql.FunctionDocs()),
		"system-tables.md": systemTablesPage(),
		"table-kinds.md":   kindsPage(),
		"dialects.md":      dialectsPage(),
		"metrics.md":       n.metricsPage(),
		"http-routes.md":   n.routesPage(t),
	} {
		path := filepath.Join("..", "..", "..", "docs", "reference", name)
		text += "\n<!-- Generated; do not edit. To update: " + rewriteCommand + " -->\n"
		if *rewrite {
			if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		stored, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if old := strings.ReplaceAll(string(stored), "\r\n", "\n"); old != text {
			t.Errorf("docs/reference/%s is stale; run %s\n%s", name, rewriteCommand, firstDifference(old, text))
		}
	}
}

func firstDifference(stored, generated string) string {
	a, b := strings.Split(stored, "\n"), strings.Split(generated, "\n")
	i := 0
	for i < min(len(a), len(b))-1 && a[i] == b[i] {
		i++
	}
	return fmt.Sprintf("line %d is:    %s\nand should be: %s", i+1, a[i], b[i])
}

// page builds Markdown.
type page struct{ strings.Builder }

func newPage(intro string) *page {
	p := &page{}
	p.WriteString(intro)
	return p
}

// table starts a section that has a table with these columns.
func (p *page) table(heading, note string, columns ...string) {
	p.WriteString("\n" + heading + "\n\n")
	if note != "" {
		p.WriteString(note + "\n\n")
	}
	p.row(columns...)
	p.WriteString(strings.Repeat("|---", len(columns)) + "|\n")
}

func (p *page) row(cells ...string) { p.WriteString("| " + strings.Join(cells, " | ") + " |\n") }

// code formats each text as code, with commas between them.
func code(texts ...string) string {
	if strings.Join(texts, "") == "" {
		return ""
	}
	return "`" + strings.Join(texts, "`, `") + "`"
}

// quoted lets a Go raw string contain code: it replaces ´ by a backtick.
func quoted(text string) string { return strings.ReplaceAll(text, "´", "`") }

var commandsIntro = quoted(`# Commands

´nodedb COMMAND --help´ prints the same text as this page. Flags can come before or after the arguments.
´HOST´ is the address of any node, with an optional port. Without it, a command connects to the node on this machine.

The exit status is 0 for success, 1 for a failure, and 64 for an invalid command line or configuration.
A command that uses another status says so in its section.

| On the command line | Result |
|---|---|
| A repeated flag that names several things, as in ´--join a --join b´ | The values add up. |
| Any other repeated flag | The last value is used, with a warning on standard error. |
| A flag in place of a value, as in ´--data --secure´ | An error. Write such a value as ´--data=--secure´. |
| An empty value | A warning, or an error if the default could destroy data or stop the wrong node. |
| ´--json false´ | The same as ´--json=false´. |
| ´-h HOST´ | The same as ´--host HOST´ for ´shell´, ´status´, ´health´ and ´nodetool´, and otherwise an error. Alone, ´-h´ prints the help. |
| A flag before a subcommand | It applies to the subcommand. |
| A flag or an argument that has no effect | A warning or an error. |
`)

var settingsIntro = quoted(`# Settings

Each setting has three forms. A flag overrides a variable, and a variable overrides the file.

| Form | Example |
|---|---|
| Key in the YAML file given with ´--config´ | ´cluster_name: shop´ |
| Environment variable | ´NODEDB_CLUSTER_NAME=shop´ |
| Flag of ´nodedb start´ | ´--cluster-name shop´ |

A size is a number of bytes, with an optional unit: ´64MiB´, ´1.5GiB´ or ´500MB´. ´KiB´, ´MiB´, ´GiB´ and ´TiB´ are powers of 1,024,
and ´KB´, ´MB´, ´GB´ and ´TB´ are powers of 1,000. Flags read sizes in the same way. A duration is written as ´500ms´, ´10s´, ´5m´ or ´3h´.
A list is separated by commas, or is a YAML list. A boolean is ´true´ or ´false´.
Defaults that depend on "memory" use the limit of the machine, the container or ´GOMEMLIMIT´.

´nodedb settings NAME=VALUE´ changes a **live** setting [for the cluster](../operating/configuration.md), without a restart.
Other settings need one.
An unknown key or flag is an error. An unknown variable gets a warning, but is an error if it resembles a security setting, or begins
with ´NODEDB_HTTP_´ or ´NODEDB_BACKUP_´.
`)

func settingsPage() string {
	p := newPage(settingsIntro)
	for _, topic := range config.Topics() {
		p.table("## "+topic.Name, "", "Setting", "Type", "Default", "Live", "Description")
		for _, k := range topic.Keys {
			kind, live, text := k.Type(), "", cli.MarkdownSentence(k.Help)
			if len(k.Choices()) > 0 {
				kind = code(k.Choices()...)
			}
			if k.Live() {
				live = "yes"
			}
			p.row(code(k.Name), kind, code(k.Default), live, text)
		}
	}
	return p.String()
}

var functionsIntro = quoted(`# Functions

[CQL](#cql-functions) and [SQL](#sql-functions) each have their own built-in functions. The [SQL reference](sql.md) explains which engine runs a query.
A SQL query can also call CQL functions and [user-defined functions](../developing/functions.md), on constants and on the columns of one table.

Names are case-insensitive. Arguments in brackets are optional. Unless its description says otherwise, a scalar function returns null if an argument is null.
`)

func functionTables(language string, topics []plan.FunctionTopic) string {
	p := newPage("\n## " + language + " functions\n")
	for _, topic := range topics {
		p.table("### "+topic.Title, topic.Note, "Function", "Result", "Description")
		for _, f := range topic.Functions {
			var calls, results []string
			for signature := range strings.SplitSeq(f.Signatures, "\n") {
				call, result, _ := strings.Cut(signature, " → ")
				calls, results = append(calls, call), append(results, result)
			}
			p.row(code(calls...), strings.Join(slices.Compact(results), ", "), f.Description)
		}
	}
	return p.String()
}

var systemTablesIntro = quoted(`# System tables

System tables are read-only. The node that you query computes them, so their contents can differ between nodes.
Tables that Cassandra also has keep its names and columns. ´DESCRIBE TABLE system.local´ shows the column types.
Primary key columns are in **bold**.

With authorization enabled, every role can read ´system_schema´, ´system_virtual_schema´, its own traces in ´system_traces´,
and the tables ´local´, ´peers´, ´peers_v2´, ´size_estimates´ and ´table_estimates´ of ´system´. Other tables require the SELECT permission.
`)

func systemTablesPage() string {
	p, keyspaces := newPage(systemTablesIntro), systables.Keyspaces()
	for _, keyspace := range slices.Sorted(maps.Keys(keyspaces)) {
		p.table("## "+keyspace, "", "Table", "Contents", "Columns")
		tables := keyspaces[keyspace].Tables
		for _, name := range tables.Names() {
			var columns []string
			for _, c := range tables.Get(name).Columns {
				if c.Kind == schema.PartitionKey || c.Kind == schema.Clustering {
					columns = append(columns, "**"+code(c.Name)+"**")
				} else {
					columns = append(columns, code(c.Name))
				}
			}
			p.row(code(name), cli.MarkdownText(systables.Describe(keyspace, name)), strings.Join(columns, ", "))
		}
	}
	return p.String()
}
