package schema

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// catalogVersion is the newest layout of a catalog's bytes:
//
//	catalog:  | version | epoch | highest storage id | keyspaces | roles |
//	keyspace: | name | class | options map | durable | epoch | former | types | tables |
//	former:   | 1 | class | options map | while replicas move, else | 0 |
//	type:     | name | fields: count, then | name | type | |
//	table:    | name | id, 16 | storage id | epoch | next column id | comment | default ttl | gc grace | memory | extra map | columns | indexes |
//	column:   | name | id | kind | position+1 | desc | type |
//	index:    | name | storage id | column | target | using | options map |
//
// The first byte is the version: 16, laid out as 15, where a role has ended tokens, a log has Shown, or a service level forbids scans.
// 15, laid out as 14, where a column has a missing value. It may have no service levels.
// 14, laid out as 13, where service levels follow the roles (Roles.appendLevels).
// 13 where there is a draft, a CHECK has a name, a log has a Loss, or a table has a PartOf
// or is Provisional, or a bucket has rules, or a role has a list of access keys, or there are SQL's constraints, enums, sequences or databases:
// then a keyspace ends with | 0 |, | 1 | Draft | or | 2 | keyspaceMore |.
// 12, laid out as 9, where a table is ordered, or has a change log or the option dynamodb.
// 11, laid out as 9, where a table has a global index.
// 10, laid out as 9, where an aggregate has a combine function or a table has one of optionsOfVersion13.
// 9 where there is what declared.go has. 8, laid out as 6, where a table has records of dropped columns.
// 7, laid out as 6, where a table has an option of lookup.go. 6 where there are views of SQL: a map of them follows the functions of each keyspace.
// 5 where there is what more.go has: then a table ends with | 1 | tableMore | or | 0 |, and a keyspace with its functions.
// 4 where there are roles (Roles.append has their bytes), which are missing below it. 3 where replicas move because of a change of replication; below it keyspaces have no former. 1 where no table has an index, and then
// tables end with their columns. So older releases read what they can.
//
// Lists are a count and their members by name, columns in the order of SELECT *. The Digest is not written: it is a
// hash of the same content without the roles, which are nothing that drivers have to read again.
const catalogVersion = 16

// Append writes the whole catalog (versioned, canonical); DecodeCatalog reads it. For the metadata log's snapshots.
func (c *Catalog) Append(dst []byte) []byte {
	version := c.storedVersion()
	if dst = c.appendKeyspaces(slices.Grow(dst, c.size), version); version < 4 {
		return dst
	}
	return c.Roles.append(dst)
}

// storedVersion is the first byte that Append writes.
func (c *Catalog) storedVersion() byte {
	if c.Roles.forbidsScans() {
		return max(c.version(), privateLayout)
	}
	if len(c.Roles.allLevels()) > 0 {
		return max(c.version(), serviceLevelsLayout)
	}
	if len(c.Roles.all()) > 0 {
		return max(c.version(), 4)
	}
	return c.version()
}

func (c *Catalog) appendHeader(dst []byte, version byte) []byte {
	dst = append(dst, version)
	dst = binary.AppendUvarint(dst, c.Epoch)
	dst = binary.AppendUvarint(dst, uint64(c.Highest))
	return binary.AppendUvarint(dst, uint64(len(c.Keyspaces)))
}

func (c *Catalog) appendKeyspaces(dst []byte, version byte) []byte {
	dst = c.appendHeader(dst, version)
	for _, name := range slices.Sorted(maps.Keys(c.Keyspaces)) {
		dst = c.Keyspaces[name].append(dst, version)
	}
	return dst
}

// version is the oldest one that can hold the keyspaces and the passwords.
func (c *Catalog) version() byte {
	version := byte(1)
	if c.Roles.hasVerifier() {
		version = 9
	}
	if c.Roles.hasKeyLists() {
		version = 13
	}
	if c.Roles.hasEndedTokens() {
		version = privateLayout
	}
	for _, k := range c.Keyspaces {
		version = max(version, k.version(), k.Tables.version())
	}
	return version
}

// version is the oldest catalog version that can hold the keyspace without its tables.
func (k *Keyspace) version() byte {
	switch {
	case k.Draft != nil, k.hasMore():
		return 13
	case slices.ContainsFunc(k.Functions, func(f *Function) bool { return f.Combine != "" }):
		return 10
	case k.SQL:
		return 9
	case len(k.SQLViews) > 0:
		return 6
	case len(k.Functions) > 0:
		return 5
	case k.Former != nil:
		return 3
	}
	return 1
}

// version is the oldest catalog version that can hold the table.
func (t *Table) version() byte {
	more, hasMore := t.more()
	switch options := t.Options.Extra; {
	case t.Log != nil && t.Log.Shown != 0:
		return privateLayout
	case more.Missing != nil, t.Log != nil && t.Log.FormerMissing != nil:
		return missingValuesLayout
	case more.hasVersion13(), t.Options.IsSequence(), hasAnyOption(bucketOptions, options):
		return 13
	case t.PartOf != [16]byte{}, t.Provisional, t.Log.hasEvents(), slices.ContainsFunc(t.Columns, (*Column).hasCheckName):
		return 13
	case t.Log != nil, t.LogDeleted, t.Options.HasItems(), t.Ordered != nil, hasTablespaceOption(options):
		return 12
	case slices.ContainsFunc(t.Indexes, (*Index).IsGlobal):
		return 11
	case hasAnyOption(optionsOfVersion13, options):
		return 10
	case t.hasDeclared():
		return 9
	case len(t.Dropped) > 0:
		return 8
	case hasSQLOption(options):
		return 7
	case hasMore:
		return 5
	case len(t.Indexes) > 0:
		return 2
	}
	return 1
}

func (k *Keyspace) append(dst []byte, version byte) []byte {
	dst = k.appendHead(dst, version)
	for _, t := range k.Tables.Sorted() {
		dst = t.append(dst, version)
	}
	return k.appendTail(dst, version)
}

// appendHead writes what precedes the tables, up to their count.
func (k *Keyspace) appendHead(dst []byte, version byte) []byte {
	dst = appendString(appendString(dst, k.Name), k.Class)
	dst = types.AppendBool(appendMap(dst, k.Options), k.DurableWrites)
	dst = binary.AppendUvarint(dst, k.Epoch)
	if version >= 3 {
		if dst = types.AppendBool(dst, k.Former != nil); k.Former != nil {
			dst = appendMap(appendString(dst, k.Former.Class), k.Former.Options)
		}
	}
	dst = binary.AppendUvarint(dst, uint64(len(k.Types)))
	for _, name := range slices.Sorted(maps.Keys(k.Types)) {
		t := k.Types[name]
		dst = appendString(dst, name)
		dst = binary.AppendUvarint(dst, uint64(len(t.Fields)))
		for i, f := range t.Fields {
			dst = appendString(appendString(dst, f), t.Elems[i].String())
		}
	}
	return binary.AppendUvarint(dst, uint64(k.Tables.Len()))
}

// appendTail writes what follows the tables.
func (k *Keyspace) appendTail(dst []byte, version byte) []byte {
	if version >= 5 {
		dst = appendNumber(dst, len(k.Functions))
		for _, f := range k.Functions {
			dst = appendPacked(dst, f)
		}
	}
	if version >= 6 {
		dst = appendMap(dst, k.SQLViews)
	}
	if version >= 9 {
		dst = types.AppendBool(dst, k.SQL)
	}
	if version >= 13 {
		dst = k.appendMore(dst)
	}
	return dst
}

func (t *Table) append(dst []byte, version byte) []byte {
	dst = appendString(dst, t.Name)
	dst = append(dst, t.ID[:]...)
	dst = binary.AppendUvarint(dst, uint64(t.Storage))
	dst = binary.AppendUvarint(dst, t.Epoch)
	dst = binary.AppendUvarint(dst, uint64(t.NextColumn))
	dst = appendString(dst, t.Options.Comment)
	dst = binary.AppendUvarint(dst, uint64(t.Options.DefaultTTL))
	dst = binary.AppendUvarint(dst, uint64(t.Options.GCGraceSeconds))
	dst = appendMap(types.AppendBool(dst, t.Options.Memory), t.Options.Extra)
	dst = binary.AppendUvarint(dst, uint64(len(t.Columns)))
	for _, c := range t.Columns {
		dst = appendString(dst, c.Name)
		dst = binary.AppendUvarint(dst, uint64(c.ID))
		dst = append(dst, byte(c.Kind))
		dst = binary.AppendUvarint(dst, uint64(c.Position+1))
		dst = appendString(types.AppendBool(dst, c.Desc), c.Type.String())
	}
	if version < 2 {
		return dst
	}
	dst = binary.AppendUvarint(dst, uint64(len(t.Indexes)))
	for _, x := range t.Indexes {
		dst = binary.AppendUvarint(appendString(dst, x.Name), uint64(x.Storage))
		dst = append(appendString(dst, x.Column), byte(x.Target))
		dst = appendMap(appendString(dst, x.Using), x.Options)
	}
	if version >= 5 {
		m, some := t.more()
		if dst = types.AppendBool(dst, some); some {
			dst = appendPacked(dst, &m)
		}
	}
	if version >= 9 {
		dst = t.appendDeclared(dst)
	}
	return dst
}

// DecodeCatalog reads a catalog's bytes. Errors wrap ErrFormat.
func DecodeCatalog(b []byte) (*Catalog, error) {
	r := newReader(b)
	version := r.version("catalog", catalogVersion)
	c := &Catalog{
		Epoch:     r.number("epoch", math.MaxUint64),
		Highest:   row.StorageID(r.number("highest storage id", math.MaxUint32)),
		Keyspaces: map[string]*Keyspace{},
	}
	for n := r.count("keyspaces"); n > 0 && r.Err == nil; n-- {
		k := r.keyspace(version)
		if _, twice := c.Keyspaces[k.Name]; twice {
			r.fail("keyspace " + k.Name + ", twice")
		}
		c.Keyspaces[k.Name] = k
	}
	if version >= 4 {
		c.Roles = r.roles(version)
	}
	if err := r.end("catalog"); err != nil {
		return nil, err
	}
	if !slices.Equal(c.Append(nil), b) {
		return nil, fmt.Errorf("%w: catalog is not canonical", ErrFormat)
	}
	c.seal()
	return c, nil
}

func (r *reader) keyspace(version byte) *Keyspace {
	k := &Keyspace{
		Name: r.string("keyspace"), Class: r.string("class"), Options: r.stringMap("replication"),
		DurableWrites: r.bool("durable writes"), Epoch: r.number("epoch", math.MaxUint64),
		Types: map[string]*types.Type{},
	}
	if r.Err == nil {
		var err error
		if k.Replication, err = replication(k.Name, k.Class, k.Options); err != nil {
			r.fail("replication: " + err.Error())
		}
	}
	if version >= 3 && r.bool("former") {
		k.Former = &Strategy{r.string("former class"), r.stringMap("former replication")}
		if _, err := replication(k.Name, k.Former.Class, k.Former.Options); err != nil && r.Err == nil {
			r.fail("former replication: " + err.Error())
		}
		k.place()
	}
	r.types(k)
	for n := r.count("tables"); n > 0 && r.Err == nil; n-- {
		r.putTable(k, version)
	}
	if version >= 5 {
		r.functions(k)
	}
	if version >= 6 {
		k.SQLViews = r.stringMap("views")
	}
	if version >= 9 {
		k.SQL = r.bool("SQL schema")
		for t := range k.Tables.All() {
			t.SQL = k.SQL
		}
	}
	if version >= 13 {
		r.keyspaceMore(k)
		for t := range k.Tables.All() {
			t.place = k.Place
		}
	}
	return k
}

// putTable reads a table into its keyspace.
func (r *reader) putTable(k *Keyspace, version byte) {
	t := r.table(k)
	if version >= 2 {
		r.indexes(t)
	}
	if version >= 5 {
		r.tableMore(t)
	}
	if version >= 9 {
		r.declared(t)
	}
	if r.Err == nil {
		t.SQL, t.place = k.SQL, k.Place
		k.put(t)
	}
}

// rawType is a user type whose fields are still text: they may name types that stand later.
type rawType struct {
	fields, types []string
	open          bool // being resolved: meeting it again is a circle
}

func (r *reader) types(k *Keyspace) {
	raw := map[string]*rawType{}
	for n := r.count("types"); n > 0 && r.Err == nil; n-- {
		name, t := r.string("type"), &rawType{}
		for m := r.count("fields"); m > 0 && r.Err == nil; m-- {
			t.fields = append(t.fields, r.string("field"))
			t.types = append(t.types, r.string("field type"))
		}
		raw[name] = t
	}
	for _, name := range slices.Sorted(maps.Keys(raw)) {
		if _, err := resolveRaw(k, raw, name); err != nil {
			r.fail("type " + name + ": " + err.Error())
			return
		}
	}
}

func resolveRaw(k *Keyspace, raw map[string]*rawType, name string) (*types.Type, error) {
	if t, ok := k.Types[name]; ok {
		return t, nil
	}
	rt, ok := raw[name]
	if !ok || rt.open {
		return nil, k.unknownType(name)
	}
	rt.open = true
	t := &types.Type{Kind: types.UDT, Keyspace: k.Name, Name: name, Fields: rt.fields}
	for _, text := range rt.types {
		ft, err := types.Parse(text, func(_, n string) (*types.Type, error) { return resolveRaw(k, raw, n) })
		if err != nil {
			return nil, err
		}
		t.Elems = append(t.Elems, ft)
	}
	k.Types[name] = t
	return t, nil
}

func (r *reader) table(k *Keyspace) *Table {
	t := &Table{
		Keyspace: k.Name, Name: r.string("table"), ID: r.id("table id"),
		Storage: row.StorageID(r.number("storage id", math.MaxUint32)), Epoch: r.number("epoch", math.MaxUint64),
		NextColumn: row.ColumnID(r.number("next column", math.MaxUint16)),
		Options: TableOptions{
			Comment: r.string("comment"), DefaultTTL: int32(r.number("default ttl", math.MaxInt32)),
			GCGraceSeconds: int32(r.number("gc grace", math.MaxInt32)), Memory: r.bool("memory"), Extra: r.stringMap("options"),
		},
	}
	for n := r.count("columns"); n > 0 && r.Err == nil; n-- {
		r.column(k, t)
	}
	if r.Err == nil && len(t.PartitionKey) == 0 {
		r.fail("table " + t.Name + ": no partition key")
	}
	if t.Index(); t.Series != nil && (t.Series.check() != nil || len(t.Clustering) == 0) {
		r.fail("series table " + t.Name)
	}
	return t
}

func (r *reader) indexes(t *Table) {
	for n := r.count("indexes"); n > 0 && r.Err == nil; n-- {
		x := &Index{
			Name: r.string("index"), Storage: row.StorageID(r.number("storage id", math.MaxUint32)), Column: r.string("column"),
			Target: r.target(), Using: r.class(), Options: r.stringMap("options"),
		}
		if _, ok := t.Column(x.Column); !ok {
			r.fail("index " + x.Name + ": no such column")
		}
		t.Indexes = append(t.Indexes, x)
	}
}

func (r *reader) column(k *Keyspace, t *Table) {
	c := &Column{
		Name: r.string("column"), ID: row.ColumnID(r.number("column id", math.MaxUint16)), Kind: ColumnKind(r.byte("kind")),
		Position: int(r.number("position", math.MaxUint16)) - 1, Desc: r.bool("order"),
	}
	text := r.string("type")
	if r.Err != nil {
		return
	}
	var err error
	if c.Type, err = types.Parse(text, k.resolve); err != nil {
		r.fail("column " + c.Name + ": " + err.Error())
		return
	}
	switch c.Kind {
	case PartitionKey:
		t.PartitionKey = append(t.PartitionKey, c)
	case Clustering:
		t.Clustering = append(t.Clustering, c)
	case Static:
		t.Statics = append(t.Statics, c)
	case Regular:
		t.Regulars = append(t.Regulars, c)
	default:
		r.fail("kind")
	}
}
