package syntax

import (
	"slices"
	"strings"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
)

// This file reads what only tunes PostgreSQL's storage or planner. It changes no result, so it is accepted and ignored.

// tableTuning reads an action of ALTER TABLE, if it is such.
func (p *parser) tableTuning() bool {
	if p.accept("cluster", "on") || p.accept("replica", "identity", "using", "index") {
		p.name()
		return true
	}
	return slices.ContainsFunc(tuningActions, func(words string) bool { return p.accept(strings.Fields(words)...) })
}

var tuningActions = []string{
	"set logged", "set unlogged", "set without cluster", "set without oids", "set access method heap",
	"replica identity default", "replica identity full", "replica identity nothing",
	"disable row level security", "no force row level security",
}

// columnTuning reads an action of ALTER COLUMN, if it is such.
func (p *parser) columnTuning() bool {
	switch {
	case p.accept("set", "statistics"), p.accept("set", "storage"), p.accept("set", "compression"):
		p.parameterValue()
	case p.is("set", "("), p.is("reset", "("):
		p.next()
		p.knownParameters("n_distinct", "n_distinct_inherited")
	default:
		return false
	}
	return true
}

var indexParameters = strings.Fields("fillfactor deduplicate_items buffering fastupdate gin_pending_list_limit " +
	"pages_per_range autosummarize")

func (p *parser) knownParameters(known ...string) []cql.Property {
	options := p.parameters(cql.AsParameter)
	for _, option := range options {
		if !slices.Contains(known, option.Name) {
			p.refuse("parameter " + option.Name + " is not supported: remove it")
		}
	}
	return options
}

// indexStorage reads [WITH (parameter, …)] [[USING INDEX] TABLESPACE pg_default], of an index or of a key.
// It returns IndexDefinition.ByForm, the only parameter with an effect.
func (p *parser) indexStorage() (byForm bool) {
	if p.is("with", "(") {
		p.next()
		for _, option := range p.knownParameters(append([]string{"by_value"}, indexParameters...)...) {
			if option.Name != "by_value" {
				continue
			}
			if byForm = strings.EqualFold(option.Text, "false"); !byForm {
				p.refuse("parameter by_value can only be false: remove it")
			}
		}
	}
	if (p.accept("tablespace") || p.accept("using", "index", "tablespace")) && p.name() != "pg_default" {
		p.refuse(noIndexTablespace)
	}
	return byForm
}

// indexTuning reads the SET or RESET of ALTER INDEX, if one comes.
func (p *parser) indexTuning() bool {
	switch {
	case p.is("set", "("), p.is("reset", "("):
		p.next()
		p.knownParameters(indexParameters...)
	case p.is("set", "tablespace"):
		p.next()
		p.indexStorage()
	default:
		return false
	}
	return true
}

// reorganization reads REINDEX and CLUSTER. Names has the table or index, if there is one.
func (p *parser) reorganization(d *DDL) {
	d.NoEffect = d.Kind + " changed nothing: compaction keeps tables and indexes in order"
	p.maintenanceOptions()
	object := "table"
	if d.Kind == "REINDEX" {
		object = p.phrase("table", "index", "schema", "database", "system")
	}
	if p.acceptBeforeName("concurrently"); !p.isName() {
		return
	}
	if name := p.tableName(); object == "table" || object == "index" {
		d.Names = []*From{name}
	}
	if p.accept("using") {
		p.name()
	}
}

func (p *parser) maintenanceOptions() {
	if p.is("(") {
		enclosed(p, func() string {
			if p.label(); !p.is(",") && !p.is(")") {
				p.next()
			}
			return ""
		})
	}
	for more := true; more; {
		more = p.oneOf("full", "freeze", "verbose", "analyze", "analyse") != ""
	}
}
