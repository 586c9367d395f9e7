package schema

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/nodedb/nodedb/vnodes/types"
)

// changeVersion is the newest layout of a change's bytes:
//
//	| version | op | flags | keyspace | name | id, 16 | class | replication map | columns | dropped | renamed | options map | index | role | more |
//
//	flags:   bit 0 IfExists, 1 IfColumn, 2 Durable is set, 3 Durable's value
//	columns: count, then for each | name | type | kind | position+1 | desc |
//	dropped: count, then names; renamed: count, then pairs of names
//	index:   | name | column | target | using | options map |; from version 2 on, which changes of indexes have
//	role:    see appendRole; from version 3 on, which changes of roles have, and those that make something for one
//	more:    see More; from version 4 on, which changes have that say any of it
//
// Version 5 has the same layout. It is that of views of SQL, and of an index of words, to which older nodes would give other entries. So has 6, that of the options in lookup.go.
// So has 7, that of a DROP of columns with its timestamp.
// So has 8, that of More.SQL.
// So has 9, that of an aggregate with a combine function, of an Expiry, of a TxnChange and of optionsOfVersion13.
// So has 10, that of a global index.
// So has 11, that of More.Log, of ordered tables, of the option dynamodb, and of the options in tablespace.go.
// So has 12, that of a CHECK with a name, of More.Draft, of More.Companions, Sorted and KeyOrder, of LogChange.Lost, of
// a rename with More.Log, of the reports about Table.Provisional, and of SQLChange.hasVersion12.
// So has 13, that of the steps ExpectEnum and ExpectTable, of the changes that carry them, of SQLChange.Touch, of More.Recovery,
// of RoleDef.SQL, of More.Factors, of SetProperties, of the names in names.go, of identities with options, and of service levels.
// So has 14, that of missing values.
// So has 15, that of RoleDef.EndToken, of LogChange.Shows, of a user type whose name is quoted or long, of the option
// allow_scans, of Expiry.Closes, and of a transaction that has one of these.
const changeVersion = 15

// Version is the first byte of the change's bytes.
func (c *Change) Version() byte {
	switch class, _ := IndexClass(c.Index.Using); {
	case c.Role.EndToken != nil, c.More.Log != nil && c.More.Log.Shows, c.addsUnusualTypeName(), c.setsScans():
		return 15
	case c.More.Draft != nil && slices.ContainsFunc(c.More.Draft.Changes, EncodedChange.hasVersion15):
		return 15
	case c.More.Expiry != nil && c.More.Expiry.Closes:
		return 15
	case c.More.SQL.changesMissing():
		return 14
	case c.More.Draft.hasVersion13(), len(c.sql().Expects) > 0, c.sql().Touch, c.More.Recovery != nil, c.Role.SQL,
		c.Op.isOnServiceLevel():
		return 13
	case c.Op == SetProperties, c.More.Factors != FactorsUnmarked, c.addsQuotedName(), c.More.SQL.hasNewIdentity():
		return 13
	case c.sql().Shape.hasVersion13():
		return 13
	case c.More.Draft != nil, slices.ContainsFunc(c.More.Rules, func(r ColumnRules) bool { return r.Rules.hasCheckName() }):
		return 12
	case c.More.Companions, c.More.Sorted, c.More.KeyOrder, c.More.Log != nil && (c.More.Log.Lost != 0 || c.RenamesTable()):
		return 12
	case c.txn().Provisional, c.txn().Confirmed != 0, c.More.SQL.hasVersion12(), c.Options[OptionSequence] != "":
		return 12
	case parseCDC(c.Options[OptionCDC]).wholeRows != "", hasAnyOption(bucketOptions, c.Options), c.Role.changesKeys():
		return 12
	case c.More.Log != nil, c.Options[OptionHistory] != "", c.setsItemOption():
		return 11
	case c.More.Spans != nil, c.Options[OptionOrdered] != "":
		return 11
	case hasTablespaceOption(c.Options):
		return 11
	case class == ClassGlobal:
		return 10
	case c.More.Function.Combine != "", c.More.Expiry != nil, c.More.Txn != nil, hasAnyOption(optionsOfVersion13, c.Options):
		return 9
	case c.More.SQL != nil, c.Role.HasVerifier():
		return 8
	case c.More.Drop != nil:
		return 7
	case hasSQLOption(c.Options):
		return 6
	case c.Op >= CreateSQLView, c.Op == CreateIndex && (&Index{Using: c.Index.Using, Options: c.Index.Options}).HasWords():
		return 5
	case c.Op >= CreateView, c.More.Compact, len(c.More.Rules) > 0:
		return 4
	case c.Op >= CreateRole, c.Owner != "":
		return 3
	case c.Op >= CreateIndex:
		return 2
	}
	return 1
}

func (ch EncodedChange) hasVersion15() bool { return len(ch) > 0 && ch[0] >= 15 }

const (
	flagIfExists = 1 << iota
	flagIfColumn
	flagDurableSet
	flagDurable
)

// Append writes the change's bytes (versioned); DecodeChange reads them.
func (c *Change) Append(dst []byte) []byte {
	var flags byte
	if c.IfExists {
		flags |= flagIfExists
	}
	if c.IfColumn {
		flags |= flagIfColumn
	}
	if c.Durable != nil {
		flags |= flagDurableSet
		if *c.Durable {
			flags |= flagDurable
		}
	}
	dst = append(dst, c.Version(), byte(c.Op), flags)
	dst = appendString(appendString(dst, c.Keyspace), c.Name)
	dst = append(dst, c.ID[:]...)
	dst = appendMap(appendString(dst, c.Class), c.Replication)
	dst = binary.AppendUvarint(dst, uint64(len(c.Columns)))
	for _, d := range c.Columns {
		dst = appendString(appendString(dst, d.Name), d.Type)
		dst = append(dst, byte(d.Kind))
		dst = binary.AppendUvarint(dst, uint64(d.Position+1))
		dst = types.AppendBool(dst, d.Desc)
	}
	dst = binary.AppendUvarint(dst, uint64(len(c.Dropped)))
	for _, d := range c.Dropped {
		dst = appendString(dst, d)
	}
	dst = binary.AppendUvarint(dst, uint64(len(c.Renamed)))
	for _, p := range c.Renamed {
		dst = appendString(appendString(dst, p[0]), p[1])
	}
	dst = appendMap(dst, c.Options)
	if c.Version() < 2 {
		return dst
	}
	dst = append(appendString(appendString(dst, c.Index.Name), c.Index.Column), byte(c.Index.Target))
	dst = appendMap(appendString(dst, c.Index.Using), c.Index.Options)
	if c.Version() < 3 {
		return dst
	}
	if dst = c.appendRole(dst); c.Version() < 4 {
		return dst
	}
	return appendPacked(dst, &c.More)
}

// DecodeChange reads a change's bytes. Errors wrap ErrFormat.
func DecodeChange(b []byte) (*Change, error) {
	r := newReader(b)
	version := r.version("schema change", changeVersion)
	c := &Change{Op: Op(r.byte("operation"))}
	if c.Op < CreateKeyspace || c.Op > SetProperties {
		r.fail("operation")
	}
	flags := r.byte("flags")
	if flags > 15 || flags&(flagDurableSet|flagDurable) == flagDurable {
		r.fail("flags")
	}
	c.IfExists, c.IfColumn = flags&flagIfExists != 0, flags&flagIfColumn != 0
	if flags&flagDurableSet != 0 {
		v := flags&flagDurable != 0
		c.Durable = &v
	}
	c.Keyspace, c.Name, c.ID = r.string("keyspace"), r.string("name"), r.id("id")
	c.Class, c.Replication = r.string("class"), r.stringMap("replication")
	for n := r.count("columns"); n > 0 && r.Err == nil; n-- {
		d := ColumnDef{Name: r.string("column"), Type: r.string("type"), Kind: ColumnKind(r.byte("kind"))}
		d.Position, d.Desc = int(r.number("position", math.MaxInt32))-1, r.bool("order")
		if d.Kind > Regular {
			r.fail("kind")
		}
		c.Columns = append(c.Columns, d)
	}
	for n := r.count("dropped columns"); n > 0 && r.Err == nil; n-- {
		c.Dropped = append(c.Dropped, r.string("dropped column"))
	}
	for n := r.count("renamed columns"); n > 0 && r.Err == nil; n-- {
		c.Renamed = append(c.Renamed, [2]string{r.string("old name"), r.string("new name")})
	}
	c.Options = r.stringMap("options")
	if version >= 2 {
		c.Index = IndexDef{Name: r.string("index"), Column: r.string("column"), Target: r.target(), Using: r.class(), Options: r.stringMap("options")}
	}
	if version >= 3 {
		r.role(c)
	}
	if version >= 4 {
		r.packed("views, functions and rules", &c.More)
	}
	if c.Version() != version || (c.Op == ChangeDraft) != (c.More.Draft != nil) {
		r.fail("version")
	}
	if err := r.end("schema change"); err != nil {
		return nil, err
	}
	return c, nil
}
