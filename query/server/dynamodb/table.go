package dynamodb

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/nodedb/nodedb/query/cql/build"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// settings is a table's option dynamodb. The names of its JSON members are stored.
type settings struct {
	schema.ItemLayout
	Name       string            `json:"name,omitempty"`      // in the API, if the table has another one in CQL
	Created    int64             `json:"created,omitempty"`   // microseconds
	Throughput [2]int64          `json:"throughput,omitzero"` // read and write capacity units; zero: PAY_PER_REQUEST
	OnDemand   [2]int64          `json:"on_demand,omitzero"`  // as in schema.ItemIndex
	Warm       [2]int64          `json:"warm,omitzero"`
	Class      string            `json:"class,omitempty"`
	Protected  bool              `json:"deletion_protection,omitempty"`
	Tags       map[string]string `json:"tags,omitempty"`
	Streams    []stream          `json:"streams,omitempty"` // oldest first; only the last may be enabled
}

func parseSettings(t *schema.Table) (s settings) {
	// The layout was checked when it was set. If ALTER TABLE gave another member a wrong type, that member stays zero.
	_ = json.Unmarshal([]byte(t.Options.Option(schema.OptionDynamoDB)), &s)
	return s
}

// option returns the settings as an option of CREATE TABLE or ALTER TABLE.
func (s *settings) option() cql.Property {
	text, _ := json.Marshal(s) // plain values
	return build.Option(schema.OptionDynamoDB, string(text))
}

func (s *settings) index(name string) *schema.ItemIndex {
	if at := slices.IndexFunc(s.Indexes, func(x schema.ItemIndex) bool { return x.Name == name }); at >= 0 {
		return &s.Indexes[at]
	}
	return nil
}

// keyAttributes returns the attributes in the keys of the table and of its indexes, each once.
func (s *settings) keyAttributes() []schema.KeyAttribute {
	all := slices.Clone(s.Key)
	for _, x := range s.Indexes {
		all = union(all, x.Key)
	}
	return all
}

// union returns a, and then those of b that a lacks.
func union(a, b []schema.KeyAttribute) []schema.KeyAttribute {
	all := slices.Clip(a)
	for _, attribute := range b {
		if !slices.Contains(all, attribute) {
			all = append(all, attribute)
		}
	}
	return all
}

// table is one version of an item table. It is immutable.
type table struct {
	*schema.Table
	settings settings
	name     string // in the API
	resource schema.Resource
	item     *schema.Column
	own      *source
	indexes  map[string]*source // by name, with schema.ExpiryIndex
}

func newTable(stored *schema.Table) *table {
	t := &table{Table: stored, settings: parseSettings(stored), name: stored.Name, indexes: map[string]*source{}}
	if storedName(t.settings.Name) == stored.Name { // otherwise it was renamed, or restored under another name
		t.name = t.settings.Name
	}
	t.resource = schema.TableResource(stored.Keyspace, stored.Name)
	t.item, _ = stored.Column(schema.ItemColumn)
	t.own = newSource(t, nil)
	for i, x := range t.settings.Indexes {
		t.indexes[x.Name] = newSource(t, &t.settings.Indexes[i])
	}
	if t.settings.TTL != "" {
		t.indexes[schema.ExpiryIndex] = newSource(t, new(t.settings.Expiry()))
	}
	return t
}

// tableCache has the tables of one catalog that requests have named.
type tableCache struct {
	catalog *schema.Catalog
	byName  sync.Map // of *table, by the name in CQL
}

// stored returns the item table with a name in CQL, or nil.
func (s *Service) stored(name string) *table {
	cache := s.tables.Load()
	if catalog := s.exec.Catalog(); cache == nil || cache.catalog != catalog {
		cache = &tableCache{catalog: catalog}
		s.tables.Store(cache)
	}
	if t, ok := cache.byName.Load(name); ok {
		return t.(*table)
	}
	stored, ok := cache.catalog.Table(Keyspace, name)
	if !ok || !stored.Options.HasItems() {
		return nil
	}
	t := newTable(stored)
	cache.byName.Store(name, t)
	return t
}

// allTables returns the item tables in the order of their names.
func (s *Service) allTables() (list []*table) {
	k, ok := s.exec.Catalog().Keyspace(Keyspace)
	if !ok {
		return nil
	}
	for _, name := range k.Tables.Names() {
		if t := s.stored(name); t != nil {
			list = append(list, t)
		}
	}
	slices.SortFunc(list, func(a, b *table) int { return strings.Compare(a.name, b.name) })
	return list
}

// table returns the table with a name or an ARN.
func (s *Service) table(name string) (*table, error) {
	if inside, rest, ok := parseARN(name); ok && rest == "" {
		name = inside
	}
	if len(name) <= maxNameBytes { // a restore can give a table a shorter name than CreateTable allows
		if t := s.stored(storedName(name)); t != nil && t.name == name {
			return t, nil
		}
	}
	if err := checkName("TableName", name); err != nil {
		return nil, err
	}
	return nil, failf(notFound, "Requested resource not found: Table: %s not found", name)
}

// open returns a table, if the role may do something with it.
func (c *call) open(name string, may schema.Permissions) (*table, error) {
	t, err := c.table(name)
	if err != nil {
		return nil, err
	}
	return t, c.allow(t, may)
}

const maxNameBytes = 255 // of a table, an index or a key attribute

func checkName(parameter, name string) error {
	refused := func(r rune) bool {
		allowed := 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r == '_' || r == '-' || r == '.'
		return !allowed
	}
	if len(name) < 3 || len(name) > maxNameBytes || strings.ContainsFunc(name, refused) {
		return invalid("Value '%.300s' at '%s' failed to satisfy constraint: Member must have length from 3 to %d, "+
			"and only letters, digits, '_', '-' and '.'", name, parameter, maxNameBytes)
	}
	return nil
}

var underscores = strings.NewReplacer("-", "_", ".", "_")

// storedName returns a table's name in CQL. That is its own if CQL allows it; otherwise it ends with a hash.
func storedName(name string) string {
	if len(name) <= schema.MaxTableName && !strings.ContainsAny(name, "-.") && name != tokensTable {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%.200s_%x", underscores.Replace(name), sum[:4])
}

func fullName(stored string) cql.Name { return cql.Name{Keyspace: Keyspace, Name: stored} }

// region stands in ARNs and stream records. The region and the account that a client names are ignored.
const region = "nodedb"

func (t *table) arn() string { return "arn:aws:dynamodb:" + region + ":000000000000:table/" + t.name }

// parseARN returns the table's name, and what follows it, such as "stream/LABEL".
func parseARN(arn string) (name, rest string, ok bool) {
	if !strings.HasPrefix(arn, "arn:") {
		return "", "", false
	}
	parts := strings.SplitN(arn, ":", 6)
	resource, ok := strings.CutPrefix(parts[len(parts)-1], "table/")
	name, rest, _ = strings.Cut(resource, "/")
	return name, rest, ok && len(parts) == 6 && parts[2] == "dynamodb"
}
