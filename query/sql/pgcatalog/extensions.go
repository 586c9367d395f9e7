package pgcatalog

import (
	"maps"
	"slices"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// Extensions are those that CREATE EXTENSION accepts, because their common uses are built in.
var Extensions = map[string]struct{ Version, Comment string }{
	"btree_gin":  {"1.3", "support for indexing common datatypes in GIN"},
	"btree_gist": {"1.7", "support for indexing common datatypes in GiST"},
	"pg_trgm":    {"1.6", "text similarity measurement and index searching based on trigrams"},
	"pgcrypto":   {"1.3", "cryptographic functions"},
	"uuid-ossp":  {"1.1", "generate universally unique identifiers (UUIDs)"},
}

// extension is a row of pg_extension.
type extension struct {
	oid  int64
	name string
	in   *namespace
}

func (o *objects) hasExtension(name string) bool {
	return slices.ContainsFunc(o.extensions, func(x *extension) bool { return x.name == name })
}

func (o *objects) addExtensions(in *namespace) {
	for _, p := range in.keyspace.SortedProperties() {
		if p.Key.Kind == schema.Extension && !o.hasExtension(p.Key.Name) {
			x := &extension{name: p.Key.Name, in: in}
			x.oid, o.extensions = o.assign(x, "extension", x.name), append(o.extensions, x)
		}
	}
}

func init() {
	fill("pg_extension", "oid extname extnamespace extversion extowner extrelocatable=t", func(r *reader, emit emit) {
		for _, x := range r.extensions {
			owner := r.ownerOf(schema.DatabaseResource(x.in.keyspace.Place.Database))
			emit(x.oid, x.name, x.in.oid, Extensions[x.name].Version, r.roleOID(owner))
		}
	})
	fill("pg_available_extensions", "name default_version installed_version comment", func(r *reader, emit emit) {
		for _, name := range slices.Sorted(maps.Keys(Extensions)) {
			x := Extensions[name]
			emit(name, x.Version, choose[any](r.hasExtension(name), x.Version, nil), x.Comment)
		}
	})
}
