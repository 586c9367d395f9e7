package schema

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Limits of a schema. They are part of the state machine: all nodes have to agree on them.
const (
	MaxName        = 48    // characters in the name of a keyspace, or of a schema's user type
	MaxTableName   = 222   // and of a table, as in Cassandra, which makes a folder of it
	MaxReplication = 255   // replicas of one keyspace in one DC
	MaxColumns     = 4096  // live columns of a table, fields of a type
	MaxTables      = 20000 // with the tables that nodes make for themselves; older releases allow half as many
	maxColumnID    = 65000 // ids ever given in a table; they are never reused
)

const (
	simpleStrategy   = "SimpleStrategy"
	topologyStrategy = "NetworkTopologyStrategy"
	locatorPackage   = "org.apache.cassandra.locator."
	factorOption     = "replication_factor"
)

var goodName = regexp.MustCompile(`^[a-zA-Z0-9_]+$`)

// checkName holds a new name to what Cassandra allows.
func checkName(what, name string, most int) error {
	if !goodName.MatchString(name) {
		return invalid("%s name must not be empty and must contain alphanumeric or underscore characters only (got %q)", what, name)
	}
	if len(name) > most {
		return invalid("%s name must not be more than %d characters long (got %d characters for %q)", what, most, len(name), name)
	}
	return nil
}

// Apply validates a change and gives the catalog after it, at the metadata epoch. A no-op by IF [NOT] EXISTS gives c
// itself and a zero Target, and so does a change that changes nothing. It is deterministic: the same on every node. Errors wrap the sentinels and read well to a
// person.
func (c *Catalog) Apply(ch *Change, epoch uint64) (*Catalog, Target, error) {
	if t, ok := c.Table(ch.Keyspace, ch.Name); ok && ch.Op == TruncateTable &&
		(c.LockOf(t.Storage) != "" || c.ReservationOf(t.Storage).Draft != "") {
		return nil, Target{}, invalid("Table '%s' is locked by a transaction: try again", t.FullName())
	}
	next, target, err := c.applyUnsealed(ch, epoch)
	if err != nil || next == c {
		return next, target, err
	}
	if !next.sealed {
		next.seal()
	}
	next = next.followRecovery(c, ch)
	if err := cmp.Or(next.checkPrepared(c), next.checkPublishing(c), next.checkForeignKeys(c, ch)); err != nil {
		return nil, Target{}, err
	}
	return next, target, nil
}

// KeyspaceAfter is Apply for a caller that only looks at the changed keyspace. It skips the work that follows from all
// keyspaces together, and so some checks.
func (c *Catalog) KeyspaceAfter(ch *Change) (*Keyspace, Target, error) {
	next, target, err := c.applyUnsealed(ch, c.Epoch+1)
	if err != nil {
		return nil, target, err
	}
	return next.Keyspaces[ch.Keyspace], target, nil
}

func newEdit(c *Catalog, ch *Change, epoch uint64) *edit {
	return &edit{from: c, next: c.successor(epoch), ch: ch}
}

// applyUnsealed is Apply for a result that need not be sealed yet.
func (c *Catalog) applyUnsealed(ch *Change, epoch uint64) (*Catalog, Target, error) {
	if IsSystem(ch.Keyspace) {
		return nil, Target{}, invalid("%s keyspace is not user-modifiable.", ch.Keyspace)
	}
	if ch.Op >= CreateRole && ch.Op <= Revoke {
		next, err := c.applyRole(ch)
		return next, Target{}, err
	}
	if ch.Op.isOnServiceLevel() {
		next, err := c.applyServiceLevel(ch)
		return next, Target{}, err
	}
	e := newEdit(c, ch, epoch)
	if ch.Op == ChangeDraft { // its Target is zero: it may change many tables
		if err := e.changeDraft(); err != nil || !e.changed {
			return c, Target{}, err
		}
		e.pruneProperties()
		return e.next, Target{}, nil
	}
	target, err := e.apply()
	if err != nil {
		return nil, Target{}, err
	}
	if target == (Target{}) {
		return c, target, nil
	}
	e.linkCompanions()
	e.inheritMasks()
	e.pruneProperties()
	e.next.Roles = c.follow(ch, e.next)
	return e.next, target, nil
}

// IsSystem reports whether a keyspace belongs to the system: no change may touch it.
func IsSystem(keyspace string) bool { return dbname.IsSystem(keyspace) }

// edit is one change being applied to a shallow copy of the catalog: whatever it alters it copies first.
type edit struct {
	from *Catalog // what next was made from
	next *Catalog
	ch   *Change

	changed bool // of the Op ChangeDraft, which has no Target to tell
}

func (e *edit) apply() (Target, error) {
	if why := notOfViews[e.ch.Op]; why != "" {
		if _, v := e.view(); v != nil {
			return Target{}, invalid("%s", why)
		}
	}
	if err := cmp.Or(e.checkExpected(), e.notOfSQLView(), e.ch.checkLogOfView(), e.ch.checkOrderedView()); err != nil {
		return Target{}, err
	}
	if enum := e.ch.sql().Enum; enum != nil && (e.ch.Op == CreateType || e.ch.Op == DropType) {
		return e.changeEnum(enum)
	}
	switch e.ch.Op {
	case CreateKeyspace:
		return e.createKeyspace()
	case AlterKeyspace:
		return e.alterKeyspace()
	case DropKeyspace:
		return e.dropKeyspace()
	case CreateTable:
		return e.createTable()
	case AlterTable:
		return e.alterTable()
	case DropTable:
		return e.dropTable()
	case TruncateTable:
		return e.truncate()
	case CreateType:
		return e.createType()
	case AlterType:
		return e.alterType()
	case DropType:
		return e.dropType()
	case CreateIndex:
		return e.createIndex()
	case DropIndex:
		return e.dropIndex()
	case CreateView:
		return e.createView()
	case AlterView, DropView:
		return e.changeView()
	case CreateFunction:
		return e.createFunction()
	case DropFunction:
		return e.dropFunction()
	case CreateSQLView:
		return e.createSQLView()
	case DropSQLView:
		return e.dropSQLView()
	case SetProperties:
		return e.setProperties()
	}
	return Target{}, invalid("Unknown schema change %d: upgrade nodedb on this node", e.ch.Op)
}

// own gives the keyspace's copy that this edit may change.
func (e *edit) own(k *Keyspace) *Keyspace {
	n := *k
	n.Types, n.Epoch = maps.Clone(k.Types), e.next.Epoch
	e.next.Keyspaces[n.Name] = &n
	return &n
}

func (e *edit) createKeyspace() (Target, error) {
	name := e.ch.Keyspace
	if err := checkName("Keyspace", name, MaxName); err != nil {
		return Target{}, err
	}
	if _, ok := e.next.Keyspaces[name]; ok {
		if e.ch.IfExists {
			return Target{}, nil
		}
		return Target{}, &Error{Kind: ErrExists, Msg: "Cannot add existing keyspace \"" + name + "\"", Keyspace: name}
	}
	class := strings.TrimPrefix(e.ch.Class, locatorPackage)
	factors, options := e.ch.factorsAfter(FactorsUnmarked, maps.Clone(e.ch.Replication))
	rep, err := replication(name, class, options)
	if err != nil {
		return Target{}, about("WITH replication", err)
	}
	durable := e.ch.Durable == nil || *e.ch.Durable
	e.next.Keyspaces[name] = &Keyspace{
		Name: name, Class: class, Options: options, Replication: rep, Factors: factors, DurableWrites: durable,
		Types: map[string]*types.Type{}, Epoch: e.next.Epoch, SQL: e.ch.sql().Schema, Place: placeOf(name, e.ch.sql().Place),
	}
	_, err = e.switchRecovery(e.next.Keyspaces[name])
	return Target{"CREATED", "KEYSPACE", name, "", ""}, err
}

// replication checks a strategy and its options.
func replication(keyspace, class string, options map[string]string) (vnodes.Replication, error) {
	var rep vnodes.Replication
	switch class {
	case "":
		return rep, badOption("Missing replication strategy class")
	case simpleStrategy:
		for _, k := range slices.Sorted(maps.Keys(options)) {
			if k != factorOption {
				return rep, badOption("Unrecognized strategy option {%s} passed to SimpleStrategy for keyspace %s", k, keyspace)
			}
		}
		text, ok := options[factorOption]
		if !ok {
			return rep, badOption("SimpleStrategy requires a replication_factor strategy option.")
		}
		var err error
		rep.Factor, err = factor(text, 1)
		return rep, err
	case topologyStrategy:
		return topology(options)
	}
	return rep, badOption("Unable to find replication strategy class '%s%s'; "+
		"use SimpleStrategy or NetworkTopologyStrategy", locatorPackage, class)
}

func topology(options map[string]string) (rep vnodes.Replication, err error) {
	if _, ok := options[factorOption]; ok {
		return rep, badOption("replication_factor of NetworkTopologyStrategy has to be expanded to datacenters before it is proposed")
	}
	if len(options) == 0 {
		return rep, badOption("Configuration for at least one datacenter must be present")
	}
	rep.Datacenters = make(map[string]int, len(options))
	total := 0
	for _, dc := range slices.Sorted(maps.Keys(options)) {
		n, err := factor(options[dc], 0)
		if err != nil {
			return rep, err
		}
		rep.Datacenters[dc] = n
		total += n
	}
	if total == 0 {
		return rep, badOption("At least one datacenter must have a replication factor greater than 0")
	}
	return rep, nil
}

func factor(text string, least int) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil {
		return 0, badOption("Replication factor must be numeric; found %s", text)
	}
	if n < least || n > MaxReplication {
		return 0, badOption("Replication factor must be between %d and %d; found %d", least, MaxReplication, n)
	}
	return n, nil
}

func (e *edit) alterKeyspace() (Target, error) {
	name := e.ch.Keyspace
	old, ok := e.next.Keyspaces[name]
	if !ok {
		if e.ch.IfExists {
			return Target{}, nil
		}
		return Target{}, dberr.With(dberr.UndefinedKeyspace, missing("Keyspace '%s' doesn't exist", name))
	}
	if e.ch.Recovery().Enable != nil {
		return e.switchRecovery(old)
	}
	class, options := old.Class, old.Options
	if e.ch.Class != "" || len(e.ch.Replication) > 0 {
		class, options = strings.TrimPrefix(e.ch.Class, locatorPackage), maps.Clone(e.ch.Replication)
	}
	factors, options := e.ch.factorsAfter(old.Factors, options)
	rep, err := replication(name, class, options)
	if err != nil {
		return Target{}, about("WITH replication", err)
	}
	same := class == old.Class && maps.Equal(options, old.Options) && factors == old.Factors
	if same && (e.ch.Durable == nil || *e.ch.Durable == old.DurableWrites) {
		return Target{}, nil
	}
	k := e.own(old)
	k.Class, k.Options, k.Replication, k.Factors = class, options, rep, factors
	k.place()
	if e.ch.Durable != nil {
		k.DurableWrites = *e.ch.Durable
	}
	// A request's fence compares its table's epoch: placement is part of what a table's plans and replicas depend on.
	for t := range old.Tables.All() {
		k.put(t.at(e.next.Epoch))
	}
	return Target{"UPDATED", "KEYSPACE", name, "", ""}, nil
}

// at gives a copy of the table at another epoch; its parts are shared.
func (t *Table) at(epoch uint64) *Table {
	n := *t
	n.Epoch = epoch
	return &n
}

func (e *edit) dropKeyspace() (Target, error) {
	name := e.ch.Keyspace
	if _, ok := e.next.Keyspaces[name]; !ok {
		if e.ch.IfExists {
			return Target{}, nil
		}
		return Target{}, dberr.With(dberr.UndefinedKeyspace, missing("Keyspace '%s' doesn't exist", name))
	}
	if err := e.checkEmpty(e.next.Keyspaces[name]); err != nil {
		return Target{}, err
	}
	delete(e.next.Keyspaces, name)
	return Target{"DROPPED", "KEYSPACE", name, "", ""}, nil
}

// keyspace finds the keyspace that a change names. ok is false for a no-op by IF EXISTS.
func (e *edit) keyspace() (*Keyspace, error) {
	k, ok := e.next.Keyspaces[e.ch.Keyspace]
	if !ok {
		return nil, dberr.With(dberr.UndefinedKeyspace, missing("Keyspace '%s' doesn't exist", e.ch.Keyspace))
	}
	return k, nil
}

// resolve finds a user type for types.Parse.
func (k *Keyspace) resolve(keyspace, name string) (*types.Type, error) {
	if keyspace != "" && keyspace != k.Name {
		return nil, invalid("Statement on keyspace %s cannot refer to a user type in keyspace %s; user types can only be used in the keyspace they are defined in",
			k.FullName(), keyspace)
	}
	t, ok := k.Types[name]
	if !ok {
		return nil, k.unknownType(name)
	}
	return t, nil
}

// parse reads a column's or field's type.
func (k *Keyspace) parse(column, text string) (*types.Type, error) {
	t, err := types.Parse(text, k.resolve)
	if err != nil {
		if se := (*Error)(nil); asError(err, &se) {
			return nil, se
		}
		return nil, invalid("Type %s of %s: %v", text, column, err)
	}
	if err := checkNesting(t); err != nil {
		return nil, err
	}
	return t, nil
}
