package locks

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Mode is how a lock is held. Only append to this list: it is on the wire.
type Mode uint8

// The first eight modes are PostgreSQL's. Advisory locks use Share and Exclusive.
const (
	AccessShare Mode = iota
	RowShare
	RowExclusive
	ShareUpdateExclusive
	Share
	ShareRowExclusive
	Exclusive
	AccessExclusive
	// Read is a query's lock on its tables. Unlike AccessShare, it lets the schema change.
	Read
	// Sole is the lock of a schema change on a table. Only queries go on beside it.
	Sole
	// Atomic is the lock of a statement that writes one row in one Paxos round. Such statements can share rounds.
	Atomic
	// SoleWriter is the lock of a large transaction on a table. It is like Sole, but lets pg_dump go on too.
	SoleWriter
	// KeyShare is FOR KEY SHARE of a row.
	KeyShare
	// KeyChange is like Atomic, but also waits for KeyShare. A write takes it to delete a row or to change a unique value.
	KeyChange
	modes
)

// The other modes of rows, beside Share.
const (
	// Reference is the lock of a new child on its parent. The foreign key's marker keeps the key that it refers to.
	Reference = AccessShare
	// NoKeyUpdate is FOR NO KEY UPDATE, and the lock of INSERT and UPDATE.
	NoKeyUpdate = Exclusive
	// Update is FOR UPDATE, and the lock of DELETE.
	Update = AccessExclusive
)

var modeNames = [modes]string{
	"access share", "row share", "row exclusive", "share update exclusive", "share", "share row exclusive", "exclusive",
	"access exclusive", "read", "schema change", "single write", "sole writer", "key share", "key change",
}

func (m Mode) String() string { return modeNames[m] }

// ParseMode returns the mode that LOCK TABLE names in lower case.
func ParseMode(name string) Mode {
	m := AccessShare
	for m < AccessExclusive && modeNames[m] != name {
		m++
	}
	return m
}

// conflictTable has an x where the modes of the line and of the column conflict.
var conflictTable = [modes]string{
	AccessShare:          ".......x.x....",
	RowShare:             "......xx.x.x..",
	RowExclusive:         "....xxxx.x.x..",
	ShareUpdateExclusive: "...xxxxx.x.x..",
	Share:                "..xx.xxx.xxx.x",
	ShareRowExclusive:    "..xxxxxx.x.x..",
	Exclusive:            ".xxxxxxx.xxx.x",
	AccessExclusive:      "xxxxxxxxxxxxxx",
	Read:                 ".......x......",
	Sole:                 "xxxxxxxx.x.x..",
	Atomic:               "....x.xx......",
	SoleWriter:           ".xxxxxxx.x.x..",
	KeyShare:             ".......x.....x",
	KeyChange:            "....x.xx....x.",
}

func (m Mode) conflicts(other Mode) bool { return conflictTable[m][other] == 'x' }

// keepsOnlyKeys reports whether a row lock lets others update the row.
func (m Mode) keepsOnlyKeys() bool { return m == KeyShare || m == Reference }

// weak reports whether a table lock conflicts with no other weak one. Such a lock is kept only on its session's node.
func (m Mode) weak() bool { return m <= RowExclusive || m == Read }

// sole reports whether a table lock goes with a lock in the catalog, which is what excludes others.
func (m Mode) sole() bool { return m == Sole || m == SoleWriter }

// Lock names what is locked.
type Lock struct {
	name string

	// Of a row:
	table *schema.Table
	token vnodes.Token
	key   []byte
}

// The first byte of a lock's name. The rest is, big-endian:
//
//	table      | table id 16 |
//	object     | zeros 16 | description |
//	row        | storage id 4 | token 8 | key length 4 | partition key | clustering key |
//	advisory   | text |
const (
	kindTable    = 't'
	kindRow      = 'r'
	kindAdvisory = 'a'
)

// Table returns the lock of a table.
func Table(t *schema.Table) Lock { return Lock{name: string(kindTable) + string(t.ID[:])} }

// objectPrefix begins the name of an object's lock. No table has its id.
var objectPrefix = Table(&schema.Table{}).name

// Object returns the lock of a type, a sequence or a view, which need not exist. It is held like that of a table.
func Object(keyspace, name string, isType bool) Lock {
	kind := "relation "
	if isType {
		kind = "type "
	}
	return Lock{name: objectPrefix + kind + schema.QuoteSQL(keyspace) + "." + schema.QuoteSQL(name)}
}

func isRow(name string) bool { return name != "" && name[0] == kindRow }

// Row returns the lock of a row, which need not exist.
func Row(t *schema.Table, token vnodes.Token, key, clustering []byte) Lock {
	name := append(make([]byte, 0, 128), kindRow) // on the stack
	name = binary.BigEndian.AppendUint32(name, uint32(t.Storage))
	name = binary.BigEndian.AppendUint64(name, uint64(token))
	name = append(binary.BigEndian.AppendUint32(name, uint32(len(key))), key...)
	return Lock{name: string(append(name, clustering...)), table: t, token: token, key: key}
}

// rowNamed returns the lock to which Row has given a name.
func rowNamed(t *schema.Table, name string) Lock {
	b := []byte(name)
	token, length := binary.BigEndian.Uint64(b[5:]), binary.BigEndian.Uint32(b[13:])
	return Lock{name: name, table: t, token: vnodes.Token(token), key: b[17:][:length]}
}

// spreads reports whether a lock is a strong table lock or an advisory lock, which all its hosts must grant.
func spreads(name string, mode Mode) bool {
	return name != "" && (name[0] == kindAdvisory || name[0] == kindTable && !mode.weak())
}

// Advisory returns a lock whose meaning the application decides.
func Advisory(name string) Lock { return Lock{name: string(kindAdvisory) + name} }

// describe says what a lock's name stands for. It leaves out a row's key, which the reader may not be allowed to see.
func describe(name string, catalog *schema.Catalog) string {
	switch {
	case len(name) > 0 && name[0] == kindAdvisory:
		return "advisory lock " + name[1:]
	case strings.HasPrefix(name, objectPrefix):
		return name[len(objectPrefix):]
	case len(name) > 13 && name[0] == kindRow:
		if t, ok := catalog.TableByStorage(row.StorageID(binary.BigEndian.Uint32([]byte(name[1:5])))); ok {
			return fmt.Sprintf("row of %s with token %d", t.FullName(), int64(binary.BigEndian.Uint64([]byte(name[5:13]))))
		}
	default:
		for _, k := range catalog.Keyspaces {
			for t := range k.Tables.All() {
				if Table(t).name == name {
					return "table " + t.FullName()
				}
			}
		}
	}
	return "a table that was dropped"
}
