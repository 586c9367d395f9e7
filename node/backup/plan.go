package backup

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// request is what a restore is asked to do, and to which cluster.
type request struct {
	id      string                      // of the newest backup
	backup  *schema.Catalog             // has each keyspace as its newest backup has it
	tables  []*schema.Table             // by keyspace and name
	origins map[*schema.Table]*manifest // the backups of the tables; nil: all are of id and backup
	whole   []string                    // the keyspaces that are wanted with all that they had, even without a table
	absent  []string                    // describes their tables that cannot be restored
	// earlier is set in a restore to a time, whose backup is the schema from after it. What only one has is not certain.
	earlier *schema.Catalog
	// from06 has the keyspaces for which isFrom06 holds.
	from06 map[string]bool

	passedOver map[*schema.Table]tableCopy // see selection

	reach     []dbname.Table // see RestoreOptions
	databases []string       // the keyspaces of the databases that are created only to hold a restored schema

	as       string // KEYSPACE or KEYSPACE.TABLE; "": as they were called
	merge    bool
	unlogged bool            // new tables get no change log
	live     *schema.Catalog // the cluster's
	nodes    map[string]int  // how many own tokens in each datacenter; nil: replication stays as it was
}

// catalogOf returns the catalog of a table's backup.
func (r *request) catalogOf(t *schema.Table) *schema.Catalog {
	if m := r.origins[t]; m != nil {
		return m.state.Catalog
	}
	return r.backup
}

// keyspaceOf returns a table's keyspace as the table's backup has it.
func (r *request) keyspaceOf(t *schema.Table) *schema.Keyspace {
	return r.catalogOf(t).Keyspaces[t.Keyspace]
}

func (r *request) idOf(t *schema.Table) string {
	if m := r.origins[t]; m != nil {
		return m.ID
	}
	return r.id
}

// keyspaces returns those of which something is restored.
func (r *request) keyspaces() []string {
	names := slices.Concat(r.whole, r.databases)
	for _, t := range r.tables {
		names = append(names, t.Keyspace)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// keyspaceName returns the name that a keyspace gets.
func (r *request) keyspaceName(from string) string {
	name, _, _ := strings.Cut(r.as, ".")
	if name != "" && r.copiesDatabase() {
		return dbname.Keyspace(name, r.backup.Keyspaces[from].Place.Schema)
	}
	return cmp.Or(name, from)
}

// copiesDatabase reports whether --as names a copy of a database, which has all its schemas.
func (r *request) copiesDatabase() bool {
	if r.as == "" || strings.Contains(r.as, ".") || len(r.whole) == 0 {
		return false
	}
	first := r.backup.Keyspaces[r.whole[0]]
	return first.Place.Schema == dbname.Public &&
		!slices.ContainsFunc(r.keyspaces(), func(name string) bool { return r.backup.Keyspaces[name].Principal() != first.Name })
}

// tableName returns the name that a table gets. A companion follows the new name of its owner.
func (r *request) tableName(from *schema.Table) string {
	if _, name, _ := strings.Cut(r.as, "."); name != "" {
		return name + strings.TrimPrefix(from.Name, r.tables[0].Name)
	}
	return from.Name
}

// hasOneOwner reports whether the tables are one table and its companions.
func (r *request) hasOneOwner() bool {
	for i := 1; i < len(r.tables); i++ {
		if !r.tables[i-1].Owns(r.tables[i]) {
			return false
		}
	}
	return len(r.tables) > 0
}

// restorePlan is all that a restore does to the schema, and where its rows go. Invariants:
//
//  1. Every statement has succeeded on a copy of the cluster's catalog (dryRun). So a restore is refused before it writes
//     anything, and backup verify, which plans for an empty cluster, fails where a restore would.
//  2. The bytes of each table's rows mean in its target what they meant in the backup (fit.go).
//  3. What is not restored, or differs from the backup afterwards, has a note. That is never a table. compare.go
//     checks this at the end.
//  4. A restore that was cut off at any statement is completed by the plan for the same request. That takes merge only
//     if it was cut off among its last statements, when some tables were complete already.
//
// Until the end a new table has a comment by which the same restore knows it again, and a grace in which nothing is purged:
// one replica's deletion has to be there when another's older row comes. A table that existed has such a comment too
// (merging.go), so both are schema.TableOptions.Restoring.
type restorePlan struct {
	asked         request
	before, after []string          // the statements to run before and after the rows are written
	outcome       *schema.Catalog   // the cluster's, after the statements
	violated      map[string]bool   // those that have not created their unique index, because of the rows
	byForm        map[string]string // by the statement that creates a unique index, the one with the equality of old releases
	unchecked     map[string]string // by the statement that adds a constraint, the one that adds it as NOT VALID
	targets       map[*schema.Table]*target
	reopened      map[*schema.Table]bool // their targets must be empty: see truncated.go
	notes         []string
}

// planner makes a restorePlan. It has no I/O.
type planner struct {
	*request
	restorePlan
	catalog *schema.Catalog // live, after the statements so far
	// afterViews plans the indexes of columns whose text an index analyses. CREATE VIEW would refuse their conditions.
	afterViews []func()
}

func planRestore(r request) (*restorePlan, error) {
	p := &planner{catalog: r.live}
	p.asked, p.targets, p.violated = r, map[*schema.Table]*target{}, map[string]bool{}
	p.request, p.unchecked, p.byForm = &p.asked, map[string]string{}, map[string]string{}
	p.reopened = map[*schema.Table]bool{}
	if err := p.checkNewName(); err != nil {
		return nil, err
	}
	if err := p.reopenTruncated(); err != nil {
		return nil, err
	}
	p.addDatabases()
	for _, name := range p.keyspaces() { // first, because an index may name the enum of another schema
		k := keyspacePlanner{planner: p, from: r.backup.Keyspaces[name], name: p.keyspaceName(name)}
		if err := k.createKeyspace(); err != nil {
			return nil, err
		}
		k.createEnums()
	}
	if err := p.checkReach(); err != nil {
		return nil, err
	}
	for _, name := range p.keyspaces() {
		if err := p.planKeyspace(r.backup.Keyspaces[name]); err != nil {
			return nil, err
		}
	}
	p.createSequences()
	p.addConstraints()
	p.createSQLViews()
	for _, planIndex := range p.afterViews {
		planIndex()
	}
	p.setProperties()
	p.enableRecovery()
	err := p.finishTables()
	p.outcome = p.catalog
	return &p.restorePlan, err
}

// checkNewName refuses an --as that is ambiguous, and narrows the request to what gets the name.
func (p *planner) checkNewName() error {
	if p.as == "" || p.copiesDatabase() {
		return nil
	}
	_, table, _ := strings.Cut(p.as, ".")
	if len(p.tables) > 0 {
		p.whole = slices.DeleteFunc(slices.Clone(p.whole), func(name string) bool {
			other := name != p.tables[0].Keyspace
			if other && table == "" {
				p.note("Keyspace %s has no tables, and is not restored with --as.", name)
			}
			return other || table != ""
		})
	}
	if table != "" && !p.hasOneOwner() || len(p.keyspaces()) > 1 {
		return errors.New("--as KEYSPACE requires tables from a single keyspace, and --as KEYSPACE.TABLE a " +
			"single table: name the tables to restore")
	}
	return nil
}

// planKeyspace plans a keyspace as its newest backup has it, and then the tables of older backups, whose types fit the newer.
func (p *planner) planKeyspace(newest *schema.Keyspace) error {
	tables := slices.DeleteFunc(slices.Clone(p.tables), func(t *schema.Table) bool { return t.Keyspace != newest.Name })
	if p.origins != nil {
		slices.SortStableFunc(tables, func(a, b *schema.Table) int { return byAge(p.origins[b], p.origins[a]) })
	}
	for from := newest; ; from = p.keyspaceOf(tables[0]) {
		count := 0
		for count < len(tables) && p.keyspaceOf(tables[count]) == from {
			count++
		}
		k := keyspacePlanner{p, from, p.keyspaceName(from.Name), map[string]error{}}
		if err := k.plan(tables[:count]); err != nil {
			return err
		}
		if tables = tables[count:]; len(tables) == 0 {
			return nil
		}
	}
}

func (p *planner) note(format string, args ...any) {
	p.notes = append(p.notes, fmt.Sprintf(format, args...))
}

// add appends a statement to a list, if the cluster will accept it.
func (p *planner) add(list *[]string, statement string) error {
	next, err := dryRun(p.catalog, statement)
	if err != nil {
		return fmt.Errorf("%.60q would fail: %w", statement, err)
	}
	p.catalog = next
	*list = append(*list, statement)
	return nil
}

// addOrLeaveOut is add for something that holds no data of its own, and so is no reason to withhold the rows.
func (p *planner) addOrLeaveOut(list *[]string, what, statement string) {
	if err := p.add(list, statement); err != nil {
		p.note("%s is skipped: %v.", what, errors.Unwrap(err))
	}
}

// finishTables gives the tables their own comment, and the new ones their grace, as the last statements.
func (p *planner) finishTables() error {
	for _, from := range p.tables {
		to := p.targets[from]
		statement := to.setComment(to.comment)
		if to.incomplete {
			statement += fmt.Sprintf(" AND gc_grace_seconds = %d", from.Options.GCGraceSeconds)
		}
		if err := p.add(&p.after, statement); err != nil {
			return err
		}
	}
	return nil
}

// unlessThere makes a CREATE statement one that may be repeated.
func unlessThere(what, create string) string {
	return strings.Replace(create, " "+what+" ", " "+what+" IF NOT EXISTS ", 1)
}

// keyspacePlanner plans the tables of one keyspace, and its types and functions.
type keyspacePlanner struct {
	*planner
	from    *schema.Keyspace
	name    string           // in the cluster
	misfits map[string]error // by name, the user types that the cluster has in a form that doesn't fit
}

func (k *keyspacePlanner) keyspace() *schema.Keyspace { return k.catalog.Keyspaces[k.name] }

func (k *keyspacePlanner) plan(tables []*schema.Table) error {
	if k.from != k.backup.Keyspaces[k.from.Name] { // an older backup may have more
		k.createEnums()
	}
	cuts, early := cuts{}, map[*schema.Table]bool{}
	for _, from := range tables {
		if err := k.chooseTarget(from); err != nil {
			return err
		}
		early[from] = cuts.require(from)
	}
	additions, err := k.createTypes(cuts)
	if err != nil {
		return err
	}
	for _, from := range tables {
		if err := k.checkTypes(from); err != nil {
			return k.refusal(from, err)
		}
		if early[from] {
			if err := k.createTable(from, false); err != nil {
				return k.refusal(from, err)
			}
		}
	}
	for _, statement := range additions {
		if err := k.add(&k.before, statement); err != nil {
			return err
		}
	}
	if k.from == k.backup.Keyspaces[k.from.Name] {
		k.createFunctions()
	}
	for _, from := range tables {
		if err := k.completeTable(from, early[from]); err != nil {
			return k.refusal(from, err)
		}
	}
	return nil
}

func (k *keyspacePlanner) refusal(from *schema.Table, err error) error {
	if k.live.Keyspaces[k.name] == nil {
		return fmt.Errorf("%s cannot be restored: %w", from.FullName(), err)
	}
	return fmt.Errorf("%s cannot be restored into keyspace %s: %w. Nothing was written. "+
		"Change the cluster's schema to match, or restore into a new keyspace with --as KEYSPACE", from.FullName(), k.name, err)
}

// createKeyspace leaves one that exists with its replication.
func (k *keyspacePlanner) createKeyspace() error {
	if k.keyspace() != nil {
		return nil
	}
	ks := *k.from
	ks.Recovery = nil // see enableRecovery
	if ks.Name = k.name; k.copiesDatabase() {
		ks.Place.Database = k.as
	}
	if ks.AwaitsAutomatic() {
		ks.Factors = schema.FactorsAutomatic
	}
	if k.nodes != nil {
		ks.Options = fitReplication(&ks, k.nodes)
	}
	if !maps.Equal(ks.Options, k.from.Options) {
		k.note("The replication was adjusted to this cluster: %s", ks.Create())
	}
	return k.add(&k.before, ks.Create())
}

func (r *request) incompleteComment(from *schema.Table) string {
	return schema.RestoringComment + fmt.Sprintf("%s.%s of backup %s", from.Keyspace, from.Name, r.idOf(from))
}

func (k *keyspacePlanner) chooseTarget(from *schema.Table) error {
	to := &target{keyspace: k.name, name: k.tableName(from)}
	to.fullName = k.keyspace().NameOf(to.name)
	live := k.keyspace().Tables.Get(to.name)
	if to.existed = live != nil; to.existed {
		to.id = live.ID
	}
	to.incomplete = live == nil || live.Options.Comment == k.incompleteComment(from)
	if !to.incomplete && live.Options.Restoring() && !live.Options.Merging() && live.Options.Comment != from.Options.Comment {
		return fmt.Errorf("%s is %s, but this restore is of backup %s: complete it with that --id and --to, or drop the table",
			to, live.Options.Comment, k.idOf(from))
	}
	if !to.incomplete && !k.merge {
		return fmt.Errorf("%s already exists: restore under another name with --as, drop it first, or pass --merge, "+
			"which keeps its newer writes and deletions", to)
	}
	if !to.incomplete {
		if err := checkMerge(k.live, live); err != nil {
			return err
		}
	}
	if renamed := tableWithID(k.live, from.ID); renamed != nil && !to.incomplete && live.ID != from.ID && k.as == "" {
		k.note("The backup's %s has been renamed to %s. Its rows are merged into the table that has its name now.", to, renamed.FullName())
	}
	if from.Supports(schema.FeatureBackup) != nil {
		k.note("%s is a memory table: backups do not contain its rows.", to)
	}
	k.targets[from] = to
	return nil
}

func (k *keyspacePlanner) checkTypes(from *schema.Table) error {
	for _, c := range from.Columns {
		if err := k.misfitIn(c.Type); err != nil {
			return err
		}
	}
	return nil
}

// inCluster returns a copy of a column with the cluster's user types, so that its mask is printed with their field names.
func (k *keyspacePlanner) inCluster(c *schema.Column) *schema.Column {
	copied := *c
	if t, err := k.keyspace().Type(c.Type.String()); err == nil { // else the statement fails, and says why
		copied.Type = t
	}
	return &copied
}

// definition returns a table as the cluster is to have it.
func (k *keyspacePlanner) definition(from *schema.Table) *schema.Table {
	t, to := *from, k.targets[from]
	t.Keyspace, t.Name = to.keyspace, to.name
	if k.unlogged || hasIgnoredCDC(from) { // otherwise it logs its writes if the backup's table did, in a log of its own
		t.Options.Extra = maps.Clone(t.Options.Extra)
		delete(t.Options.Extra, schema.OptionCDC)
		delete(t.Options.Extra, schema.OptionHistory)
	}
	if rules, changed := schema.WithoutExpiry(t.Options.Option(schema.OptionLifecycle)); changed {
		t.Options.Extra = maps.Clone(t.Options.Extra)
		t.Options.Extra[schema.OptionLifecycle] = rules
	}
	if option, enabled := withoutItemTTL(from); enabled && k.as != "" {
		t.Options.Extra = maps.Clone(t.Options.Extra)
		t.Options.Extra[schema.OptionDynamoDB] = option
	}
	for _, list := range []*[]*schema.Column{&t.PartitionKey, &t.Clustering, &t.Statics, &t.Regulars} {
		*list = slices.Clone(*list)
		for i, c := range *list {
			c = k.inCluster(c)
			if dialect.SQLColumnTypes.In(k.keyspace()) {
				c.Declaration = c.InSQLSchema()
			}
			if q, ok := plan.SequenceOf(c); ok && q.Name != "" {
				q.Name = derivedName(q.Name, from, &t)
				c.Default = q.Term()
			}
			k.referToCopies(from, c)
			(*list)[i] = c
		}
	}
	return t.Index()
}

func hasIgnoredCDC(t *schema.Table) bool {
	return (t.Log == nil || t.LogsOnlyForRecovery()) && t.Options.Option(schema.OptionCDC) == "true"
}

// createTable creates the target, unless it is there.
func (k *keyspacePlanner) createTable(from *schema.Table, withMasks bool) error {
	to := k.targets[from]
	if k.keyspace().Tables.Get(to.name) != nil {
		return nil
	}
	switch {
	case k.unlogged:
	case hasIgnoredCDC(from):
		k.note("The option cdc of %s had no effect when the backup was taken, and is left out. %s.", to, changeLogAdvice(from, to))
	case from.Log != nil && !from.LogsOnlyForRecovery() && k.nodes != nil:
		k.note("%s has a new change log, which begins with the restored rows. "+
			"Positions in the former log are not valid in it, and backups contain no history.", to)
	}
	t := k.definition(from)
	t.Options.Comment, t.Options.GCGraceSeconds = k.incompleteComment(from), math.MaxInt32
	for _, c := range t.Columns {
		if !withMasks {
			c.Mask = nil
		}
		// The rows get the values if the new log has to have them, or if the table became plain after the restored time.
		if from.LogsWritesOnly() && !k.unlogged || !from.Missing().Allows(c, c.MissingValue()) {
			c.Missing = nil
		}
	}
	return k.add(&k.before, t.CreateInOrder())
}

// completeTable plans all of a table that needs its types whole. An early table was created before they were (cuts).
func (k *keyspacePlanner) completeTable(from *schema.Table, early bool) error {
	if err := k.createTable(from, true); err != nil {
		return err
	}
	to := k.targets[from]
	live := k.keyspace().Tables.Get(to.name)
	columns, err := fitColumns(from, live)
	if err != nil {
		return err
	}
	to.setLayout(columns, from.Ordered)
	to.needsWholeRows = lacksMissing(live, columns)
	k.noteExpiry(from, live)
	for _, d := range from.Dropped {
		if _, added := from.ColumnByID(d.ID); d.ID != 0 && !added {
			k.note("Column %s of %s was dropped USING TIMESTAMP before the backup. The newer values that it kept are not restored.", d.Name, to)
		}
	}
	for _, c := range from.Columns {
		if isSameTable(from, live) && counterpart(c, from, live).ID != c.ID {
			k.note("Column %s of %s was dropped and added again since the backup, and gets the backup's values.", c.Name, to)
		}
		if early && to.incomplete && c.Own().Mask != nil {
			statement := fmt.Sprintf("ALTER TABLE %s ALTER %s MASKED WITH system.%s(%s)",
				to.quoted(), types.QuoteName(c.Name), c.Mask.Function, strings.Join(k.inCluster(c).MaskArguments(), ", "))
			if err := k.add(&k.before, statement); err != nil {
				return err
			}
		}
	}
	if to.incomplete {
		to.definition, to.comment = k.definition(from), from.Options.OwnComment()
		to.definition.Options.Comment = to.comment
		k.createIndexes(from, live)
		k.createViews(from, live)
		return nil
	}
	return k.planMerge(from, live)
}

// noteExpiry says what becomes of restored objects that are old enough for a lifecycle rule, and of expired items.
func (k *keyspacePlanner) noteExpiry(from, live *schema.Table) {
	to := k.targets[from]
	_, hadTTL := withoutItemTTL(from)
	switch _, hasTTL := withoutItemTTL(live); {
	case k.nodes == nil || k.unlogged: // nothing expires in a verification or a mount
	case hasTTL:
		k.note("The TTL of %s deletes the restored items that have expired. To keep those, restore into a new table with --as.", to)
	case hadTTL && to.incomplete:
		k.note("The TTL of %s is disabled, so that the restored items stay. Enable it with UpdateTimeToLive.", to)
	}
	if _, expires := schema.WithoutExpiry(from.Options.Option(schema.OptionLifecycle)); expires && to.incomplete {
		k.note("The lifecycle rules that delete objects of %s are disabled, so that the restored objects stay. "+
			"Enable them with PutBucketLifecycleConfiguration.", to)
	}
	if _, expires := schema.WithoutExpiry(live.Options.Option(schema.OptionLifecycle)); expires && !to.incomplete {
		k.note("%s has lifecycle rules, which also delete merged objects once they are old enough. "+
			"To keep those, restore the bucket under another name with --as.", to)
	}
}

// derivedName is the name that an index or a view gets. It follows its table's, since it has to be unique in the keyspace.
func derivedName(name string, from, to *schema.Table) string {
	if to.Name == from.Name {
		return name
	}
	return to.Name + "_" + strings.TrimPrefix(name, from.Name+"_")
}

// createIndex returns the statement that gives a restored table an index of the backup's.
func (r *request) createIndex(index *schema.Index, from, to *schema.Table) string {
	x := *index
	if x.Name = derivedName(x.Name, from, to); x.Shape != nil { // it has the ids of the backup's columns
		to, x.Shape = underName(from, to.Keyspace, to.Name), r.redeclaredShape(x.Shape, from)
	}
	return unlessThere("INDEX", r.inCopy(from, x.Create(to)))
}

func (k *keyspacePlanner) createIndexes(from, to *schema.Table) {
	for _, index := range plan.CreationOrder(from) {
		analyses := func(x *schema.Index) bool { return x.Column == index.Column && x.Analyses() }
		if !from.SQL && slices.ContainsFunc(from.Indexes, analyses) {
			k.afterViews = append(k.afterViews, func() { k.planIndex(index, from, to) })
		} else {
			k.planIndex(index, from, to)
		}
	}
}

func (k *keyspacePlanner) planIndex(index *schema.Index, from, to *schema.Table) {
	name := derivedName(index.Name, from, to)
	switch table, other := k.keyspace().Index(name); {
	case other == nil:
		k.addOrLeaveOut(&k.after, "Index "+k.name+"."+name, k.createIndex(index, from, to))
		if mayBecomeStricter(index, from) {
			k.byForm[k.createIndex(index, from, to)] = k.createByForm(index, from, to)
		}
	case unlessThere("INDEX", other.Create(table)) != k.createIndex(index, from, to):
		k.note("Index %s.%s is skipped, because an index on %s has the same name. Create it under another name: %s",
			k.name, name, table.Name, strings.Replace(k.createIndex(index, from, to), " IF NOT EXISTS", "", 1))
	}
}

func (k *keyspacePlanner) createViews(from, to *schema.Table) {
	for _, view := range from.NamedViews() {
		v := view.Of(to)
		v.Name = derivedName(v.Name, from, to)
		switch ks := k.keyspace(); {
		case hasView(to, v.Name):
			// made by the restore that was cut off
		case ks.View(v.Name) != nil || ks.Tables.Get(v.Name) != nil || ks.SQLViews[v.Name] != "":
			k.note("Materialized view %s.%s is skipped, because its name is already in use. Create it under another name: %s",
				k.name, v.Name, v.Create(false))
		default:
			k.addOrLeaveOut(&k.after, "Materialized view "+k.name+"."+v.Name, unlessThere("VIEW", v.Create(false)))
		}
	}
}

// fitReplication asks for no more copies than there are nodes. Where none of the keyspace's datacenters is here, each gets
// as many as the largest had. Automatic replication gets the factors for this cluster.
func fitReplication(ks *schema.Keyspace, nodes map[string]int) map[string]string {
	if options := ks.AutoOptions(nodes); ks.Automatic() && len(options) > 0 {
		return options
	}
	was := ks.Replication.Datacenters
	if len(was) == 0 {
		all := 0
		for _, count := range nodes {
			all += count
		}
		return map[string]string{"replication_factor": strconv.Itoa(min(ks.Replication.Factor, all))}
	}
	most := slices.Max(slices.Collect(maps.Values(was)))
	if ks.Automatic() {
		most = schema.AutoReplicas
	}
	same, others := map[string]string{}, map[string]string{}
	for dc, count := range nodes {
		if others[dc] = strconv.Itoa(min(most, count)); was[dc] > 0 {
			same[dc] = strconv.Itoa(min(was[dc], count))
		}
	}
	if len(same) > 0 {
		return same
	}
	return others
}
