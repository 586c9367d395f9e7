// Package schema is the catalog: keyspaces, tables, columns and user types, as immutable snapshots, and the changes
// that lead from one to the next. It is pure: the metadata log applies changes in one order on all nodes. It may import
// vnodes, vnodes/row, vnodes/types. Start reading at Catalog.
package schema

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/base/trie"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Errors of Apply. Exists and NotFound are no-ops for changes with IF [NOT] EXISTS. Config and Syntax come together with
// Invalid: what is wrong is an option's value, or how it is written.
var (
	ErrExists   = errors.New("already exists")
	ErrNotFound = errors.New("not found")
	ErrInvalid  = errors.New("invalid schema change")
	ErrConfig   = errors.New("invalid schema option")
	ErrSyntax   = errors.New("malformed schema option")
	ErrFormat   = errors.New("schema: the data is corrupt or was written by a newer nodedb")

	// ErrCommitting comes together with ErrInvalid. The change may succeed once another transaction has committed.
	ErrCommitting = errors.New("a transaction is committing its schema changes")
)

// Error is a refused change or key: one of the sentinels and a sentence for people.
type Error struct {
	Kind error // ErrExists, ErrNotFound, ErrInvalid, ErrConfig, ErrSyntax or ErrCommitting
	Msg  string
	dberr.Detail
	// Keyspace and Table name what exists already; Table is empty for a keyspace. Both are empty for other errors.
	Keyspace, Table string
	// About is the column or field that is wrong, "TYPE " and its name where its type is, or "WITH " and an option's name;
	// empty where it is the whole.
	About string
}

// Error is the sentence.
func (e *Error) Error() string { return e.Msg }

// Unwrap gives the sentinels.
func (e *Error) Unwrap() []error {
	if e.Kind == ErrConfig || e.Kind == ErrSyntax || e.Kind == ErrCommitting {
		return []error{e.Kind, ErrInvalid}
	}
	return []error{e.Kind}
}

func invalid(format string, args ...any) error {
	return &Error{Kind: ErrInvalid, Msg: fmt.Sprintf(format, args...)}
}

func badOption(format string, args ...any) error {
	return &Error{Kind: ErrConfig, Msg: fmt.Sprintf(format, args...)}
}

func malformed(format string, args ...any) error {
	return &Error{Kind: ErrSyntax, Msg: fmt.Sprintf(format, args...)}
}

// about says which column, field or option an error of this package is about.
func about(name string, err error) error {
	if e := (*Error)(nil); errors.As(err, &e) && e.About == "" {
		e.About = name
	}
	return err
}

func missing(format string, args ...any) error {
	return &Error{Kind: ErrNotFound, Msg: fmt.Sprintf(format, args...)}
}

func indexExists(name string) error {
	return dberr.With(dberr.DuplicateIndex, &Error{Kind: ErrExists, Msg: "Index '" + name + "' already exists"})
}

func (k *Keyspace) unknownType(name string) error {
	return dberr.Detail{Reason: dberr.UndefinedType, Name: name}.Attach(invalid("Unknown type %s.%s", k.FullName(), name))
}

// ColumnKind says which part of the row a column is. Only append to this list: it is stored.
type ColumnKind uint8

const (
	PartitionKey ColumnKind = iota
	Clustering
	Static
	Regular
)

// String is the name in system_schema.columns: partition_key, clustering, static, regular.
func (k ColumnKind) String() string {
	switch k {
	case PartitionKey:
		return "partition_key"
	case Clustering:
		return "clustering"
	case Static:
		return "static"
	default:
		return "regular"
	}
}

// Column of a table.
type Column struct {
	Name     string
	ID       row.ColumnID // 1.. for static and regular columns, reused only by DroppedColumn; 0 for key columns
	Kind     ColumnKind
	Position int // in the partition key or the clustering key; -1 else
	Type     *types.Type
	Desc     bool // clustering order
	Order    int  // 1.. as declared, with gaps where columns were dropped; 0 in tables from before protocol version 12
	Rules
	Declaration
	// HiddenUpTo is set if the column was dropped USING TIMESTAMP and added again: cells up to it don't count.
	HiddenUpTo *int64
	// Missing, if not nil, is the value of the rows that are older than the column (missing.go).
	Missing *Missing
}

// Table is one version of a table. Immutable.
type Table struct {
	Keyspace string
	Name     string
	ID       [16]byte      // a UUID, the table's for ever
	Storage  row.StorageID // new after TRUNCATE
	Epoch    uint64        // of the metadata entry that last changed this table

	Columns       []*Column // order of SELECT *: partition key, clustering, then statics and regulars by name
	PartitionKey  []*Column
	Clustering    []*Column
	Statics       []*Column // by name
	Regulars      []*Column // by name
	Options       TableOptions
	Indexes       Indexes
	Virtual       bool // system tables computed on the fly
	NextColumn    row.ColumnID
	Compact       bool            // WITH COMPACT STORAGE: a row is there as long as one of its values is
	Views         []*View         // by name
	Dropped       []DroppedColumn // by name
	SQL           bool            // its keyspace's
	ReadOnly      bool            // while its rows are copied to a table with another key
	Series        *Series         // nil unless it was created WITH series
	Log           *ChangeLog      // nil unless its writes are logged
	Constraints   Constraints
	Ordered       *Ordered      // nil unless it was created WITH ordered
	KeyOrder      row.StorageID // of a sorted index over the primary key, which is not among Indexes; 0: it has none
	LogDeleted    bool          // it once had a log that was deleted, so the changes before that of Log have a gap
	PartOf        [16]byte      // the ID of the table whose companion it is or was; zero: none (companions.go)
	CameWithOwner bool          // it has chunks, and got its name by a RENAME of their bucket

	// MigratingSince is the epoch at which ALTER TABLE made the table transactional, while plain writes from before
	// may still be missing on some replicas; else 0. Transactions refuse such a table.
	MigratingSince uint64
	// Provisional says that an index was built without a datacenter on standby. The indexes are in use, and their rows
	// are scanned again once all datacenters are back.
	Provisional bool

	// Holder is the ID of a draft that has locked the table. Only the versions of that draft's transaction have it.
	Holder string

	// AsOf, if not 0, makes this the table as it was at a time, in microseconds. No catalog has such a table.
	AsOf int64
	// VersionsFrom is not 0 in the table that Versions returns. It has the versions from this time up to AsOf.
	VersionsFrom int64

	// ReadBack is how many seconds into the past the table is read, if it is the copy in a history. It is not stored.
	ReadBack int64

	place           Place // its keyspace's
	isClaims        bool
	servesWholeRows bool // it is the copy in the history of a table with whole_rows

	// Of a view, which is in no keyspace's Tables (View.Of); else nil.
	Base *Table
	View *View

	byName map[string]*Column // nil until index
	byID   []*Column          // nil where there is none

	declared   []*Column // nil if it is Columns
	hidden     row.Hidden
	unreadable row.Hidden
	missing    []*Column
	spellings  bool
}

// TableOptions are the WITH options we keep; Extra holds known Cassandra options that have no effect here and aren't the
// default, so that they are shown again.
type TableOptions struct {
	Comment        string
	DefaultTTL     int32 // seconds
	GCGraceSeconds int32 // default 864000
	Memory         bool  // WITH memory = true
	Extra          map[string]string
}

// Column finds a column by name.
func (t *Table) Column(name string) (*Column, bool) {
	if t.byName != nil {
		c, ok := t.byName[name]
		return c, ok
	}
	for _, c := range t.Columns {
		if c.Name == name {
			return c, true
		}
	}
	return nil, false
}

// ColumnByID finds a static or regular column by id; dropped ones are not found.
func (t *Table) ColumnByID(id row.ColumnID) (*Column, bool) {
	if id == row.Marker {
		return nil, false
	}
	if t.byName != nil {
		if int(id) >= len(t.byID) || t.byID[id] == nil {
			return nil, false
		}
		return t.byID[id], true
	}
	for _, c := range t.Columns {
		if c.ID == id {
			return c, true
		}
	}
	return nil, false
}

// IsCounter reports whether the table holds counters.
func (t *Table) IsCounter() bool {
	return slices.ContainsFunc(t.Regulars, isCounter) || slices.ContainsFunc(t.Statics, isCounter)
}

func isCounter(c *Column) bool { return c.Type.Kind == types.Counter }

// Index puts Columns together from the key, Statics and Regulars, which it sorts by name, and builds the lookups. It is
// for those who build a table (Apply, DecodeCatalog, system tables); afterwards the table is immutable. It returns t.
func (t *Table) Index() *Table {
	byName := func(a, b *Column) int { return strings.Compare(a.Name, b.Name) }
	slices.SortFunc(t.Statics, byName)
	slices.SortFunc(t.Regulars, byName)
	t.Columns = slices.Concat(t.PartitionKey, t.Clustering, t.Statics, t.Regulars)
	t.byName = make(map[string]*Column, len(t.Columns))
	t.byID = nil
	t.declared = nil
	if t.hasDeclared() {
		t.declared = slices.DeleteFunc(t.inOrder(), func(c *Column) bool { return c.Hidden })
	}
	t.indexSeries()
	t.hidden = HiddenOf(t.Columns)
	t.missing = withMissing(t.Regulars)
	t.spellings = slices.ContainsFunc(t.Clustering, func(c *Column) bool { return hasSpellings(c.Type) })
	for _, c := range t.Columns {
		if typed := c.declaredType(); typed != c.Type { // only in a new column, which no other table shares
			c.Type = typed
		}
		t.byName[c.Name] = c
		if c.ID == row.Marker {
			continue
		}
		if int(c.ID) >= len(t.byID) {
			t.byID = append(t.byID, make([]*Column, int(c.ID)+1-len(t.byID))...)
		}
		t.byID[c.ID] = c
	}
	t.unreadable = t.findUnreadable()
	return t
}

// Keyspace is one version of a keyspace. Immutable.
type Keyspace struct {
	Name          string
	Class         string            // SimpleStrategy or NetworkTopologyStrategy
	Options       map[string]string // replication_factor or DC: factor, as given
	Replication   vnodes.Replication
	Factors       FactorMode
	Former        *Strategy // while its replicas move from there
	DurableWrites bool
	Tables        TableSet
	Types         map[string]*types.Type // user types
	Functions     []*Function            // and aggregates, by signature
	SQL           bool                   // made by CREATE SCHEMA: PostgreSQL's meanings hold
	SQLViews      map[string]string      // definitions, by name
	Enums         map[string][]string    // labels, by name
	Properties    map[PropertyKey]string // never changed in place
	Place         Place                  // in a database
	Recovery      *Recovery              // nil unless it has point-in-time recovery; see RecoveryOf
	Epoch         uint64
	Draft         *Draft // nil unless it belongs to a transaction that has not ended
}

// Strategy is how a keyspace was replicated.
type Strategy struct {
	Class   string
	Options map[string]string
}

// Catalog is the whole schema at an epoch. Immutable: Apply gives a new one.
type Catalog struct {
	Epoch     uint64   // of the last schema change
	Digest    [16]byte // a UUID that is equal on all nodes with this schema, whatever the roles are; see Version
	Keyspaces map[string]*Keyspace
	Highest   row.StorageID // the highest id ever given
	Roles     *Roles        // nil: none
	Private   bool          // it is a transaction's own: see Preview

	public *Catalog                 // nil: itself
	locks  map[row.StorageID]string // see LockOf

	publishing map[row.StorageID]bool // see Publishing
	reserved   map[row.StorageID]Reservation
	summary    *summary // until the catalog is sealed, that of the one that it came from; nil: none

	// The rest is set by seal.
	sealed    bool
	byStorage trie.Map[row.StorageID, *Table]
	size      int  // of Append's bytes
	lacks     Mark // that no table has
	links     func() *links
}

// Size is the number of bytes that Append writes.
func (c *Catalog) Size() int { return c.size }

// Empty is the catalog before the first change (no keyspaces; system ones are virtual and live in query).
func Empty() *Catalog {
	c := &Catalog{Keyspaces: map[string]*Keyspace{}}
	c.seal()
	return c
}

// Keyspace, Table and TableByStorage look things up.
func (c *Catalog) Keyspace(name string) (*Keyspace, bool) {
	k, ok := c.Keyspaces[name]
	return k, ok
}

// Table finds a table by its keyspace and name.
func (c *Catalog) Table(keyspace, name string) (*Table, bool) {
	k, ok := c.Keyspaces[keyspace]
	if !ok {
		return nil, false
	}
	t := k.Tables.Get(name)
	return t, t != nil
}

// TableByStorage finds the table that a storage id belongs to now.
func (c *Catalog) TableByStorage(id row.StorageID) (*Table, bool) {
	t := trie.Get(c.byStorage, id)
	return t, t != nil
}

// Current returns the catalog's version of a table, or t itself if the table was dropped or truncated.
func (c *Catalog) Current(t *Table) *Table {
	if now, ok := c.TableByStorage(t.Storage); ok {
		return now
	}
	return t
}

// Op says what a change does. Only append to this list: it is stored.
type Op uint8

const (
	CreateKeyspace Op = iota + 1
	AlterKeyspace
	DropKeyspace
	CreateTable
	AlterTable
	DropTable
	TruncateTable
	CreateType
	AlterType
	DropType
	CreateIndex
	DropIndex
	CreateRole
	AlterRole
	DropRole
	GrantRole  // have a role be a member of another
	RevokeRole // have it be none any more
	Grant      // permissions
	Revoke
	CreateView
	AlterView
	DropView
	CreateFunction // or aggregate
	DropFunction
	CreateSQLView
	DropSQLView
	ChangeDraft        // see More.Draft
	CreateServiceLevel // Name, with Options
	AlterServiceLevel
	DropServiceLevel
	AttachServiceLevel // to Role.Member
	DetachServiceLevel // from Role.Member; it has no Name
	SetProperties      // see More.Properties
)

// Change is one schema change, as it is decided by the metadata log. Which fields are set depends on Op.
type Change struct {
	Op          Op
	IfExists    bool // or IF NOT EXISTS, by Op
	IfColumn    bool // AlterTable, AlterType: ADD IF NOT EXISTS, DROP IF EXISTS, RENAME IF EXISTS of columns or fields
	Keyspace    string
	Name        string   // table or type; DropIndex: the index; of roles: the role
	ID          [16]byte // CreateTable: the proposer's choice
	Class       string
	Replication map[string]string
	Durable     *bool
	Columns     []ColumnDef       // CreateTable; AlterTable: added; CreateType, AlterType: fields
	Dropped     []string          // AlterTable
	Renamed     [][2]string       // AlterTable (key columns), AlterType
	Options     map[string]string // table options as written, raw literals without quotes; maps as JSON
	Index       IndexDef          // CreateIndex
	Role        RoleDef           // what it does to a role
	Owner       string            // CreateKeyspace, CreateTable, CreateRole: the role that may do everything with what is made; "": none
	More        More
}

// ColumnDef is a column of a change.
type ColumnDef struct {
	Name     string
	Type     string // CQL
	Kind     ColumnKind
	Position int
	Desc     bool
}

// IndexDef is the index of a change.
type IndexDef struct {
	Name    string // "": made from those of the table and the column
	Column  string
	Target  IndexTarget
	Using   string // one that IndexClass knows
	Options map[string]string
}

// Target says what a change touched, for SCHEMA_CHANGE events. Kind: CREATED, UPDATED, DROPPED; Object: KEYSPACE,
// TABLE, TYPE, FUNCTION, AGGREGATE. Args are the types that the last two take, one a line.
type Target struct{ Kind, Object, Keyspace, Name, Args string }

// The internal keyspaces are ordinary keyspaces that nodedb creates for itself, and whose replication it manages.
const (
	// AnswersKeyspace holds the answers to HTTP requests with an Idempotency-Key.
	AnswersKeyspace = "nodedb_http"
	// ImportKeyspace holds the progress of imports.
	ImportKeyspace = "nodedb_import"
)

// IsInternalKeyspace reports whether a keyspace holds nodedb's own data.
func IsInternalKeyspace(name string) bool { return name == AnswersKeyspace || name == ImportKeyspace }

// IsTransient reports whether a keyspace has only short-lived rows, which snapshots and backups leave out.
func IsTransient(name string) bool { return name == AnswersKeyspace || dbname.IsTemporary(name) }
