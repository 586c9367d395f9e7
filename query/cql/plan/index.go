package plan

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// indexTargets are the functions around a column in CREATE INDEX.
var indexTargets = map[string]schema.IndexTarget{
	"": schema.IndexValue, "values": schema.IndexValues, "keys": schema.IndexKeys, "entries": schema.IndexEntries, "full": schema.IndexFull,
}

func (c *compiler) createIndex(ch *Change, st *cql.CreateIndex) error {
	ch.Op, ch.IfExists = schema.CreateIndex, st.IfNotExists
	if err := c.named(ch, st.Table); err != nil {
		return err
	}
	switch {
	case st.Unique:
		return c.createUniqueIndex(ch, st)
	case len(st.Targets) == 0 && !st.Custom:
		return at(st.Table, "Only CUSTOM indexes can be created without specifying a target column")
	case len(st.Targets) == 0:
		return at(st.Table, "An index requires a target column")
	case len(st.Targets) > 1 && !st.Custom:
		return at(st.Targets[1].Column, "Only CUSTOM indexes support multiple columns")
	case len(st.Targets) > 1:
		return at(st.Targets[1].Column, "An index cannot be created over multiple columns: create one index per column")
	}
	on := st.Targets[0]
	if err := c.checkCompactIndex(st, on.Column); err != nil {
		return err
	}
	ch.Index = schema.IndexDef{Name: st.Index.Name, Column: on.Column.Name, Target: indexTargets[on.Of], Using: st.Using}
	ch.note("INDEX "+st.Index.Name, st.Index.Pos)
	ch.note(on.Column.Name, on.Column.Pos)
	class, ok := schema.IndexClass(st.Using)
	var err error
	switch {
	case !ok || st.Using == "" && st.UsingAt != (cql.Pos{}):
		return coded(wire.CodeConfig, st.UsingAt, "Unable to find custom indexer class '%s'; "+
			"the supported classes are sai, global and SASIIndex", st.Using)
	case class == "":
		ch.Index.Using = ""
	case class == schema.ClassGlobal:
		ch.Index.Using = class
	}
	for _, o := range st.Options {
		switch {
		case o.Name != "options":
			return syntax(o, "Unknown property '%s'", o.Name)
		case !o.IsMap:
			return syntax(o, "Invalid value for property 'options'. It should be a map.")
		case class == schema.ClassGlobal:
			return at(o, "A global index has no options")
		case class == "" && (len(o.Map) != 1 || o.Map[0].Key != schema.OptionDuplicate):
			return at(o, "Cannot specify options for a non-CUSTOM index")
		}
		if ch.Index.Options, err = indexOptions(class, o); err != nil {
			return err
		}
	}
	return c.checkFurtherIndex(ch, on.Column)
}

// indexOptions reads WITH OPTIONS of a custom index.
func indexOptions(class string, p cql.Property) (map[string]string, error) {
	m := map[string]string{}
	for _, o := range p.Map {
		if o.Key == "target" || o.Key == "class_name" {
			return nil, at(p, "Cannot specify %s as a CUSTOM option", o.Key)
		}
		m[o.Key] = o.Value
	}
	if class == schema.ClassSAI {
		return m, checkSAI(p, m)
	}
	return m, checkSASI(p, m)
}

func checkSAI(p cql.Property, m map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(m)) {
		switch name {
		case "case_sensitive", "normalize", "ascii":
			if !strings.EqualFold(m[name], "true") && !strings.EqualFold(m[name], "false") {
				return at(p, "Illegal value for boolean option '%s': %s", name, m[name])
			}
		case "maximum_node_connections", "construction_beam_width": // of a graph, which nodedb's index is not
			if n, err := strconv.Atoi(m[name]); err != nil || n < 1 {
				return at(p, "%s must be a positive integer, got %s", name, m[name])
			}
		case "optimize_for":
			if !strings.EqualFold(m[name], "latency") && !strings.EqualFold(m[name], "recall") {
				return at(p, "optimize_for '%s' was not recognized; valid values are LATENCY and RECALL", m[name])
			}
		case exactRowsOption:
			if n, err := strconv.ParseInt(m[name], 10, 64); (err != nil || n < 0) && !strings.EqualFold(m[name], allRows) {
				return at(p, "%s must be a number of rows or 'all', got %s", name, m[name])
			}
		case similarityOption:
			if similarities[strings.ToLower(m[name])] == nil {
				return at(p, "Similarity function %s was not recognized; "+
					"valid values are %s", m[name], strings.Join(slices.Sorted(maps.Keys(similarities)), ", "))
			}
		default:
			return coded(wire.CodeConfig, p, "Properties specified [%s] are not understood by StorageAttachedIndex; "+
				"valid options are ascii, case_sensitive, normalize, similarity_function, exact_rows and optimize_for", name)
		}
	}
	return nil
}

func checkSASI(p cql.Property, m map[string]string) error {
	switch mode := m["mode"]; strings.ToUpper(mode) {
	case "", "PREFIX", "CONTAINS", "SPARSE":
	default:
		return coded(wire.CodeConfig, p, "Incorrect index mode: %s; valid modes are PREFIX, CONTAINS and SPARSE", mode)
	}
	if m["case_sensitive"] != "" && m["normalize_lowercase"]+m["normalize_uppercase"] != "" {
		return coded(wire.CodeConfig, p, "case_sensitive option cannot be specified together with either normalize_lowercase or normalize_uppercase")
	}
	if strings.EqualFold(m["tokenization_normalize_lowercase"], "true") && strings.EqualFold(m["tokenization_normalize_uppercase"], "true") {
		return coded(wire.CodeConfig, p, "tokenization_normalize_lowercase and tokenization_normalize_uppercase cannot both be true")
	}
	known := []string{schema.WordAnalyser, schema.WholeValueAnalyser, schema.DelimiterAnalyser}
	if class := m["analyzer_class"]; class != "" && !slices.Contains(known, class) && !strings.EqualFold(m["analyzed"], "false") {
		return coded(wire.CodeConfig, p, "Invalid analyzer class option specified [%s]; "+
			"the supported classes are %s", class, strings.Join(known, ", "))
	}
	return nil
}
