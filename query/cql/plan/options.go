package plan

import (
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file turns a table's options, from either parser and in either spelling, into schema.Change.Options.

const fillFactor = "fillfactor"

// tuningParameter matches the storage parameters that only tune PostgreSQL's storage. They are accepted and ignored.
var tuningParameter = regexp.MustCompile(`^(fillfactor|toast_tuple_target|parallel_workers|user_catalog_table|` +
	`(toast\.)?((log_auto|auto)?vacuum_\w+))$`)

func isIgnored(p cql.Property) bool {
	return p.Spelling != cql.AsProperty && (tuningParameter.MatchString(p.Name) || p.Name == "oids" && p.Text == "false")
}

// KnownOption reports whether a table accepts an option of this name and spelling.
func KnownOption(p cql.Property) bool {
	return schema.KnownOption(p.Name) || isIgnored(p)
}

func (c *compiler) tableOptions(ch *Change, list []cql.Property) error {
	for _, p := range list {
		ch.note("WITH "+p.Name, p.Pos)
		if !KnownOption(p) {
			return syntax(p, "Unknown property '%s'", p.Name)
		}
		value, err := c.optionValue(ch, p)
		if err != nil {
			return err
		}
		if isIgnored(p) {
			continue
		}
		if ch.Options == nil {
			ch.Options = map[string]string{}
		}
		// The catalog ignores cdc = true on a table that can't have a log, as stored changes require. It refuses the map.
		if on, _ := schema.ParseBool(p.Name, value); on && p.Name == schema.OptionCDC {
			value = `{"enabled":"true"}`
		}
		ch.Options[p.Name] = value
	}
	return nil
}

// optionValue returns an option's value as a change has it: a scalar as its text, and a map in JSON.
func (c *compiler) optionValue(ch *Change, p cql.Property) (string, error) {
	takesMap := schema.IsMap(p.Name) || p.Name == schema.OptionCDC || p.Name == schema.OptionOrdered
	entries := map[string]string{}
	switch isParameter := p.Spelling == cql.AsParameter; {
	case p.Spelling == cql.AsReset:
		return c.resetValue(ch, p)
	case p.IsMap && !takesMap:
		return "", syntax(p, "Invalid value for property '%s'. It should be a string.", p.Name)
	case p.IsMap:
		for _, pair := range p.Map {
			entries[pair.Key] = pair.Value
		}
	case isParameter && (schema.IsMap(p.Name) || takesMap && strings.HasPrefix(strings.TrimSpace(p.Text), "{")):
		if !readJSONMap(p.Text, entries) {
			return "", syntax(p, `Invalid value for property '%s'. It should be a map, as in {'key': 'value'} or '{"key": "value"}'.`,
				p.Name)
		}
	case isParameter:
		return parameterValue(p)
	case schema.IsMap(p.Name):
		return "", syntax(p, "Invalid value for property '%s'. It should be a map.", p.Name)
	default:
		return p.Text, nil
	}
	text, err := json.Marshal(entries)
	if err != nil {
		return "", at(p, "%v", err)
	}
	return string(text), nil
}

// readJSONMap adds the members of a JSON object of scalars to a map. It reports false for any other text.
func readJSONMap(text string, into map[string]string) bool {
	var members map[string]any
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	if d.Decode(&members) != nil || members == nil {
		return false
	}
	for key, value := range members {
		switch value.(type) {
		case string, bool, json.Number:
			into[key] = fmt.Sprint(value)
		default:
			return false
		}
	}
	_, err := d.Token()
	return err == io.EOF
}

// parameterValue returns the value of a scalar storage parameter. PostgreSQL also writes a boolean as on or off.
func parameterValue(p cql.Property) (string, error) {
	if _, err := strconv.Atoi(p.Text); err != nil && p.Name == fillFactor {
		return "", syntax(p, "Invalid integer value %s for '%s'", p.Text, p.Name)
	}
	fallback := new(schema.TableOptions).Option(p.Name)
	if word := strings.ToLower(p.Text); (fallback == "true" || fallback == "false") && (word == "on" || word == "off") {
		return strconv.FormatBool(word == "on"), nil
	}
	return p.Text, nil
}

// resetValue returns the value that an option would have if the table had been created without it.
func (c *compiler) resetValue(ch *Change, p cql.Property) (string, error) {
	plain := schema.TableOptions{GCGraceSeconds: schema.DefaultGCGrace}
	t, exists := c.schema.Catalog.Table(ch.Keyspace, ch.Name)
	switch {
	case p.Name == "series":
		return "", at(p, "The option series cannot be reset: to remove one of its keys, set that to 'none'")
	case !exists: // the change reports it
	case t.Has(schema.TraitSeries):
		plain.GCGraceSeconds = schema.SeriesGCGrace
	case p.Name == schema.OptionTransactionalMode && c.follows(dialect.Transactional, ch) && t.Supports(schema.TraitTransactional) == nil:
		return schema.ModeMixedReads, nil
	}
	return plain.Option(p.Name), nil
}
