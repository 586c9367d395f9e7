package schema

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// MaxUniqueColumns bounds the columns of a unique index, as PostgreSQL does.
const MaxUniqueColumns = 32

// OptionConstraint is 'true' in the options of a unique index that was declared as a UNIQUE constraint.
const OptionConstraint = "constraint"

// UniqueStage says how far a unique index is built. Writes obey it at every stage. Only append to this list: it is
// stored.
type UniqueStage uint8

const (
	// UniqueReady says that every row has its claim.
	UniqueReady UniqueStage = iota
	// UniqueDraining waits for the writes that began before the index existed.
	UniqueDraining
	// UniqueScanning claims the values of the older rows.
	UniqueScanning
	// UniqueFailed is only reported: the rows have duplicates, and the index is dropped.
	UniqueFailed
)

// Unique makes an Index unique. Immutable. The field names are stored.
type Unique struct {
	Columns []string
	Claims  row.StorageID // of the hidden table (Index.ClaimsTable); new after TRUNCATE
	Stage   UniqueStage
	Builder [16]byte // see TxnChange
}

// UniqueDef is a unique index of a change.
type UniqueDef struct {
	Name       string // "": made from those of the table and the columns
	Columns    []string
	Constraint bool
}

// UniqueProgress reports the next stage of the unique index that has these claims. For a global index, Claims is its
// Storage, and Stage is UniqueReady or UniqueFailed. For a foreign key, Claims is its References.
type UniqueProgress struct {
	Claims row.StorageID
	Stage  UniqueStage
}

// The columns of a table of claims. Its partition key is Index.ClaimKey.
const (
	ClaimPartition  row.ColumnID = 1 // the serialized partition key of the row that claimed the value last
	ClaimClustering row.ColumnID = 2 // its encoded clustering key
)

// IsConstraint reports whether a unique index was declared as a UNIQUE constraint.
func (x *Index) IsConstraint() bool { return x.Unique != nil && x.Options[OptionConstraint] == "true" }

// Unique returns the unique indexes, by name.
func (all Indexes) Unique() (list []*Index) {
	for _, x := range all {
		if x.Unique != nil {
			list = append(list, x)
		}
	}
	return list
}

// ClaimsTable returns the hidden table that maps each value of a unique index to the row that claimed it last. It is
// replicated, repaired and purged like t, but no statement can name it, and backups leave it out.
func (x *Index) ClaimsTable(t *Table) *Table {
	claims := t.rowPointers(x.Name+"$claims", x.Unique.Claims)
	claims.isClaims = true
	return claims.Index()
}

// IsClaims reports whether the table is the ClaimsTable of an index.
func (t *Table) IsClaims() bool { return t.isClaims }

// rowPointers returns a hidden table whose rows name rows of t. The caller calls Index.
func (t *Table) rowPointers(name string, id row.StorageID) *Table {
	blob := func(name string, id row.ColumnID) *Column {
		return &Column{Name: name, ID: id, Kind: Regular, Position: -1, Type: types.BlobType}
	}
	return &Table{
		Keyspace: t.Keyspace, Name: name, Storage: id, Epoch: t.Epoch, Holder: t.Holder, place: t.place,
		ID:           t.hiddenID(id),
		PartitionKey: []*Column{{Name: "value", Kind: PartitionKey, Type: types.BlobType}},
		Regulars:     []*Column{blob("partition", ClaimPartition), blob("clustering", ClaimClustering)},
		NextColumn:   ClaimClustering + 1,
		Options: TableOptions{
			GCGraceSeconds: min(t.Options.GCGraceSeconds, DefaultGCGrace),
			Extra:          map[string]string{OptionTransactionalMode: ModeMixedReads},
		},
	}
}

// UniqueValues returns the values of a unique index's columns in a row at a time (unix seconds). It returns nil if the
// row does not exist or one of the values is null: such a row claims nothing. REQUIRES: the index is not computed.
func (x *Index) UniqueValues(t *Table, key, clustering []byte, v row.View, now int64) [][]byte {
	r := storedRow{t: t, key: key, clustering: clustering, cells: t.hidden.Visible(v).Index(), now: now}
	if !r.live() {
		return nil
	}
	values := make([][]byte, len(x.Unique.Columns))
	for i, name := range x.Unique.Columns {
		if values[i] = r.value(t.byName[name]); values[i] == nil {
			return nil
		}
	}
	return values
}

// ClaimKey returns the partition key of the claim for some UniqueValues: the SHA-256 of each value's length (4 bytes,
// big-endian) and its encoding as a clustering key. So values that are equal, such as 1.0 and 1.00, have one claim, and
// values of any size fit. Nil values give nil.
func (x *Index) ClaimKey(t *Table, values [][]byte) []byte {
	if values == nil {
		return nil
	}
	return x.Hash(values, func(i int) *types.Type { return t.byName[x.Unique.Columns[i]].Type })
}

// Hash is ClaimKey for values of any types, such as those of a computed index.
func (x *Index) Hash(values [][]byte, typeOf func(i int) *types.Type) []byte {
	if x.IsByValue() {
		return HashByValue(values, typeOf)
	}
	return HashValues(values, typeOf)
}

// HashValues is ClaimKey for any values. A null counts as the length 2^32-1.
func HashValues(values [][]byte, typeOf func(i int) *types.Type) []byte {
	sum := sha256.New()
	for i, value := range values {
		if value == nil {
			sum.Write([]byte{0xff, 0xff, 0xff, 0xff})
			continue
		}
		term, err := typeOf(i).AppendKey(nil, value, false)
		if err != nil {
			term = value
		}
		sum.Write(binary.BigEndian.AppendUint32(nil, uint32(len(term))))
		sum.Write(term)
	}
	return sum.Sum(nil)
}

// createUnique is CREATE UNIQUE INDEX.
func (e *edit) createUnique(k *Keyspace, t *Table, def UniqueDef) (Target, error) {
	if _, same := k.Index(def.Name); same != nil && e.ch.IfExists {
		return Target{}, nil
	}
	if !t.Transactional() {
		if err := t.Supports(FeatureUniqueIndex); err != nil {
			return Target{}, err
		}
		return Target{}, invalid("A unique index requires a transactional table: run ALTER TABLE %s WITH %s = '%s' first",
			t.QuotedName(), OptionTransactionalMode, ModeMixedReads)
	}
	same := func(x *Index) bool { return slices.Equal(x.Unique.Columns, def.Columns) }
	if e.ch.IfExists && def.Name == "" && slices.ContainsFunc(t.Indexes.Unique(), same) {
		return Target{}, nil
	}
	x, err := e.newUnique(k, t, def)
	if err != nil {
		return Target{}, err
	}
	if !e.ch.txn().Ready {
		x.Unique.Stage, x.Unique.Builder = UniqueDraining, e.ch.txn().Builder
	}
	e.own(k).put(t.withIndexes(e.next.Epoch, append(slices.Clone(t.Indexes), x)))
	return Target{"UPDATED", "TABLE", k.Name, t.Name, ""}, nil
}

// createdTransactional finishes a CREATE TABLE. Its UNIQUE constraints need no build, and make it transactional.
func (e *edit) createdTransactional(k *Keyspace, t tableBuilder) error {
	defs := e.ch.txn().Unique
	if _, given := e.ch.Options[OptionTransactionalMode]; len(defs) > 0 && !given {
		if err := t.Supports(FeatureUniqueIndex); err != nil {
			return err
		}
		t.Options.take(OptionTransactionalMode, ModeMixedReads)
	}
	for _, def := range defs {
		x, err := e.newUnique(k, t.Table, def)
		if err != nil {
			return err
		}
		t.Indexes = t.withIndexes(t.Epoch, append(t.Indexes, x)).Indexes
	}
	return t.checkTransactional()
}

// newUnique returns a unique index for t. It is also a local index on its first column that can have one.
func (e *edit) newUnique(k *Keyspace, t *Table, def UniqueDef) (*Index, error) {
	shape := e.ch.sql().Shape
	if err := t.checkUniqueColumns(def.Columns, shape); err != nil {
		return nil, err
	}
	if shape != nil && shape.Primary && t.HiddenKey() == nil {
		return nil, invalid("Table '%s' has a primary key already", t.FullName())
	}
	if len(t.Indexes) >= MaxIndexes {
		return nil, invalid("Table '%s' has %d indexes already, which is the limit", t.FullName(), MaxIndexes)
	}
	name, err := k.uniqueName(t, def)
	if err != nil {
		return nil, err
	}
	x := &Index{Name: name, Column: def.Columns[0], Unique: &Unique{Columns: slices.Clone(def.Columns)}}
	if t.isWholePartitionKey(x.Column) && len(def.Columns) > 1 {
		x.Column = def.Columns[1]
	}
	if t.byName[x.Column].Type.IsCollection() {
		x.Target = IndexFull
	}
	if shape != nil {
		if err := x.takeShape(t, shape); err != nil {
			return nil, err
		}
	}
	if def.Constraint {
		x.Options = map[string]string{OptionConstraint: "true"}
	}
	e.next.Highest += 2
	x.Sorted = e.ch.More.Sorted && x.CanSort(t)
	x.Storage, x.Unique.Claims = e.next.Highest-1, e.next.Highest
	return x, nil
}

func (t *Table) isWholePartitionKey(column string) bool {
	return len(t.PartitionKey) == 1 && t.PartitionKey[0].Name == column
}

// uniqueName returns the given name, or the one that PostgreSQL would choose. t may not be in k yet.
func (k *Keyspace) uniqueName(t *Table, def UniqueDef) (string, error) {
	with := *k
	with.put(new(*t))
	if def.Name == "" {
		suffix := "_idx"
		if def.Constraint {
			suffix = "_key"
		}
		name := notInNames.ReplaceAllString(t.Name+"_"+strings.Join(def.Columns, "_"), "")
		return with.freeName(name[:min(len(name), MaxTableName-16)] + suffix), nil
	}
	if _, same := with.Index(def.Name); same != nil {
		return "", about("INDEX "+def.Name, indexExists(def.Name))
	}
	if k.checkName("Index", def.Name) != nil {
		return "", about("INDEX "+def.Name, badOption("Illegal index name %s", def.Name))
	}
	return def.Name, nil
}

func (t *Table) checkUniqueColumns(names []string, shape *Shape) error {
	if len(names) == 0 || len(names) > MaxUniqueColumns {
		return invalid("A unique index must have between 1 and %d columns", MaxUniqueColumns)
	}
	for i, name := range names {
		c, ok := t.Column(name)
		switch {
		case !ok:
			return about(name, dberr.With(dberr.UndefinedColumn,
				invalid("Undefined column name %s in table %s; it has %s", name, t.FullName(), t.columnNames())))
		case slices.Contains(names[:i], name):
			return about(name, invalid("Column %s appears twice in the unique index", name))
		case c.Kind == Static:
			return about(name, invalid("Unique indexes are not supported on static columns such as %s", name))
		case shape.IsComputed():
		case c.Type.IsMultiCell():
			return about(name, invalid("Unique indexes are not supported on the non-frozen column %s: use frozen<%s>", name, c.Type))
		case NeedsByValue(c) && (shape == nil || !shape.ByValue), containsKind(c.Type, types.Vector):
			return about(name, invalid("Unique indexes are not supported on column %s of type %s", name, c.Type))
		}
	}
	return nil
}

// advance takes a report of a build's progress.
func (t tableBuilder) advance(p *UniqueProgress, from [16]byte) {
	if f := t.Constraints.BuildingKey(); f != nil && f.References == p.Claims {
		t.Constraints.ForeignKeys = changed(t.Constraints.ForeignKeys, f, func(f *ForeignKey) { f.Building = false })
	}
	i := slices.IndexFunc(t.Indexes, func(x *Index) bool { return x.Unique != nil && x.Unique.Claims == p.Claims })
	if i < 0 || t.Indexes[i].Unique.Stage == UniqueReady || p.Stage == UniqueDraining {
		return
	}
	t.Indexes = slices.Clone(t.Indexes)
	if p.Stage == UniqueFailed {
		t.Indexes = slices.Delete(t.Indexes, i, i+1)
		return
	}
	t.Indexes[i] = t.Indexes[i].withUnique(func(u *Unique) {
		switch from = cmp.Or(from, u.Builder); {
		case p.Stage != UniqueReady:
			u.Stage, u.Builder = p.Stage, from
		case from == u.Builder:
			u.Stage, u.Builder = UniqueReady, [16]byte{}
		}
	})
}

// withUnique returns a copy of a unique index with a change.
func (x *Index) withUnique(change func(*Unique)) *Index {
	n, u := *x, *x.Unique
	u.Columns = slices.Clone(u.Columns)
	change(&u)
	n.Unique = &u
	return &n
}

// covers reports whether the index depends on a column.
func (x *Index) covers(column string) bool {
	return x.Column == column || x.Unique != nil && slices.Contains(x.Unique.Columns, column)
}

// storedUnique is what tableMore has of a unique index.
type storedUnique struct {
	Index  string
	Unique Unique
}

func (r *reader) uniques(t *Table, list []storedUnique) {
	for _, stored := range list {
		i := slices.IndexFunc(t.Indexes, func(x *Index) bool { return x.Name == stored.Index })
		if i < 0 || t.checkUniqueColumns(stored.Unique.Columns, t.Indexes[i].Shape) != nil || stored.Unique.Stage >= UniqueFailed {
			r.fail("unique index " + stored.Index)
			return
		}
		t.Indexes[i].Unique = &stored.Unique
	}
}
