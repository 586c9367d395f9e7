package exec

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// guardedWrite is one statement of a conditional request: its values, and the row that it is about.
type guardedWrite struct {
	w    *plan.Write
	env  plan.Env
	row  []byte // clustering key; nil: it is about the partition's statics, or several rows
	rows []storeapi.Slice
	rowRules
}

// conditional is a write with conditions, or a batch of one partition in which some statements have them: all are done, or none.
type conditional struct {
	read storeapi.ReadSpec // set by play

	r         *request
	batch     bool
	items     []guardedWrite
	table     *schema.Table
	partition plan.Partition
	// The first conditions on each row, by its clustering key, and on the statics. Later ones must go with these.
	onRows    map[string]*plan.Conditions
	onStatics *plan.Conditions

	rounds int
	marks  [2]int // of the request's meters before the first round: a round discards what the last one made

	// What the last round found.
	before  txn.Contents
	order   []string // keys of before.Rows, in their order
	applied bool
}

// conditionalWrite runs a single statement.
func (r *request) conditionalWrite(w *plan.Write) (*Result, error) {
	c := &conditional{r: r}
	if err := c.add(w); err != nil {
		return nil, err
	}
	return c.run()
}

// add takes a statement whose values are bound in the request's env.
func (c *conditional) add(w *plan.Write) error {
	r := c.r
	if w.JSON != nil {
		planned, err := r.fromJSON(w)
		if err != nil {
			return err
		}
		planned.If, planned.Checks = w.If, w.Checks
		w = planned
	}
	if err := r.guardWrite(w); err != nil {
		return err
	}
	partitions, err := w.Where.Partitions(&r.env)
	if err != nil {
		return err
	}
	what := "updates"
	if w.Remove != plan.RemoveNothing {
		what = "deletions"
	}
	switch {
	case len(partitions) != 1 && w.If != nil:
		return invalid("IN on the partition key is not supported with conditional %s", what)
	case len(partitions) != 1:
		return invalid("Batch with conditions cannot span multiple partitions")
	case c.table == nil:
		c.table, c.partition = w.Table, partitions[0]
	case c.table.ID != w.Table.ID:
		return invalid("Batch with conditions cannot span multiple tables")
	case !bytes.Equal(c.partition.Key, partitions[0].Key):
		return invalid("Batch with conditions cannot span multiple partitions")
	}
	item := guardedWrite{w: w, env: r.env, rowRules: r.rulesOf(w)}
	if item.rows, _, err = w.Where.Slices(&r.env); err != nil {
		return err
	}
	if len(w.Table.Clustering) == 0 {
		item.rows = txn.OnlyRow
	}
	if err := item.place(what); err != nil {
		return err
	}
	if c.batch && w.If != nil {
		if err := beside(c.firstConditions(&item), w.If); err != nil {
			return err
		}
	}
	c.items = append(c.items, item)
	return r.ctx.Err()
}

// firstConditions returns the first conditions that the batch has on a statement's row, which may be its own.
func (c *conditional) firstConditions(g *guardedWrite) *plan.Conditions {
	if g.row == nil {
		c.onStatics = cmp.Or(c.onStatics, g.w.If)
		return c.onStatics
	}
	if c.onRows == nil {
		c.onRows = map[string]*plan.Conditions{}
	}
	first := cmp.Or(c.onRows[string(g.row)], g.w.If)
	c.onRows[string(g.row)] = first
	return first
}

// place finds the row that the conditions are about.
func (g *guardedWrite) place(what string) error {
	if g.w.If == nil {
		return nil
	}
	if err := g.w.If.Check(&g.env); err != nil {
		return err
	}
	onStatics := len(g.w.Table.Clustering) > 0 && len(g.w.Where.Clustering) == 0
	switch {
	case onStatics:
	case len(g.rows) != 1:
		return invalid("IN on the clustering key columns is not supported with conditional %s", what)
	default:
		g.row = g.rows[0].Start
	}
	return nil
}

// beside refuses conditions on one row that can't hold together.
func beside(x, y *plan.Conditions) error {
	switch {
	case x.Exists == y.Exists && x.NotExists == y.NotExists:
		return nil
	case x.Exists && y.NotExists || x.NotExists && y.Exists:
		return invalid("Cannot mix IF EXISTS and IF NOT EXISTS conditions for the same row")
	}
	return invalid("Cannot mix IF conditions and IF NOT EXISTS for the same row")
}

// run plays the rounds and gives the result.
func (c *conditional) run() (*Result, error) {
	if err := c.play(c.decide); err != nil {
		return nil, err
	}
	return c.result()
}

// play has the coordinator play the rounds.
func (c *conditional) play(decide func(page []byte, stamp int64) (*row.Mutation, error)) error {
	if err := c.r.checkRoundLevels(); err != nil {
		return err
	}
	c.read = c.spec()
	if c.r.x.Catalog().Current(c.table).Transactional() {
		return c.playInRound(decide)
	}
	return c.r.playPlain(txn.Read{Table: c.table, Spec: c.read}, decide)
}

// playPlain runs a lightweight transaction on a table that is not transactional.
func (r *request) playPlain(read txn.Read, decide func(page []byte, stamp int64) (*row.Mutation, error)) error {
	play := func(alone bool) error {
		return r.x.cluster.Conditional(r.ctx, &txn.ConditionalRequest{
			Serial: r.params.serialLevel(), Level: r.params.Level, Table: read.Table, Spec: read.Spec, Trace: r.trace,
			Plain: true, Decide: decide, Alone: alone,
		})
	}
	if err := play(false); !errors.Is(err, errRowsTooLarge) {
		return err
	}
	return play(true) // nothing was written, and the large rows may be those of other statements
}

func (p *Params) serialLevel() consistency.Level {
	if p.Serial == consistency.Any { // nobody said
		return consistency.Serial
	}
	return p.Serial
}

// checkRoundLevels checks the consistency levels of a lightweight transaction.
func (r *request) checkRoundLevels() error {
	if err := checkCommitLevel(r.params.Level); err != nil {
		return err
	}
	if !r.params.serialLevel().IsSerial() {
		return invalid("Invalid consistency for conditional update. Must be one of SERIAL or LOCAL_SERIAL")
	}
	return r.guardWriteLevel()
}

func checkCommitLevel(l consistency.Level) error {
	if l.IsSerial() {
		return invalid("%s is not supported as conditional update commit consistency. Use ANY if you mean \"make sure it is accepted but I don't care how many "+
			"replicas commit it for non-SERIAL reads\"", l)
	}
	return nil
}

// spec says what the conditions, and changes of lists' elements, look at.
func (c *conditional) spec() storeapi.ReadSpec {
	spec := storeapi.ReadSpec{Storage: c.table.Storage, Token: c.partition.Token, Key: c.partition.Key, Now: c.r.env.Now}
	if spec.Slices = c.namedRows(true); len(spec.Slices) == 0 {
		spec.RowLimit = 1 // the partition's first row tells a partition without these statics from none
	}
	return spec
}

// namedRows returns the rows of spec, in order. Those that only rowRules need are no part of the client's result.
func (c *conditional) namedRows(withRules bool) (rows []storeapi.Slice) {
	for i := range c.items {
		g := &c.items[i]
		ruled := withRules && (g.strict || g.notNull && plan.RequiredColumns(c.table) != nil || c.table.Missing().Any())
		switch {
		case g.row != nil:
			rows = append(rows, g.rows[0])
		case g.w.ListReads > 0 && len(g.w.Cells) > 0, ruled && (g.w.Marker || len(g.w.Cells) > 0):
			rows = append(rows, g.rows...)
		}
	}
	slices.SortFunc(rows, func(a, b storeapi.Slice) int { return bytes.Compare(a.Start, b.Start) })
	return slices.CompactFunc(rows, func(a, b storeapi.Slice) bool { return bytes.Equal(a.Start, b.Start) })
}

// decide looks whether all conditions hold, and gives what is to be written if they do.
func (c *conditional) decide(page []byte, stamp int64) (_ *row.Mutation, failed error) {
	defer budget.Recover(&failed, "checking a statement's conditions") // the round may be another request's too
	if c.rounds++; c.rounds == 1 {
		c.marks = [2]int{c.r.scratch.Used(), c.r.retained.Used()}
	}
	c.r.scratch.ReleaseTo(c.marks[0])
	c.r.retained.ReleaseTo(c.marks[1])
	if err := c.take(page); err != nil {
		return nil, err
	}
	c.applied = true
	for i := range c.items {
		ok, err := c.holds(&c.items[i])
		if err != nil {
			return nil, err
		}
		c.applied = c.applied && ok
	}
	if txn.StopsBeforeFirstRow(&c.read, c.table.Unreadable(), page) && c.needsFirstRow() {
		return nil, txn.ErrNeedsFirstRow
	}
	if !c.applied {
		return nil, nil
	}
	c.r.stamp = stamp
	var writes []coordinator.Write
	guard := rowGuard{r: c.r}
	for i := range c.items {
		g := &c.items[i]
		c.r.env = g.env
		if err := c.look(&c.r.env, g.row, c.before.Rows[string(g.row)]); err != nil {
			return nil, err
		}
		m := mutator{r: c.r, w: g.w, stamp: stamp, b: builders.Get().(*row.Builder), given: &c.before}
		earlier, err := len(writes), m.options()
		if m.stamp = stamp; err == nil { // above all that was read, whatever the statement says
			writes, err = m.append(writes, c.partition)
		}
		m.release()
		if err == nil && len(writes) > earlier {
			writes, _, err = guard.admit(writes, g.w, g.rowRules, page)
		}
		if err != nil {
			return nil, err
		}
	}
	writes, err := guard.finish(writes)
	if err != nil || len(writes) == 0 {
		return nil, err
	}
	return &writes[0].Mutation, nil
}

// needsFirstRow reports whether the outcome or the result of conditions on static columns depends on the first live row.
func (c *conditional) needsFirstRow() bool {
	if len(c.before.Static) == 0 || !c.before.Static.LiveAt(c.r.env.Now) {
		return !c.applied || slices.ContainsFunc(c.items, func(g guardedWrite) bool { return g.asksForAnyRow(g.w) })
	}
	_, all := c.columns()
	return !c.applied && (all || c.batch) // the result shows the row's key
}

var errRowsTooLarge = invalid("The rows that the IF conditions reference are too large to be read at once")

// stopsBefore reports whether an ascending page of one partition may have ended before a row.
func stopsBefore(stop *row.Position, clustering []byte) bool {
	if stop == nil {
		return false
	}
	order := bytes.Compare(stop.Clustering, clustering)
	return order < 0 || order == 0 && (stop.Inclusive || len(clustering) == 0)
}

// take keeps what a round found.
func (c *conditional) take(page []byte) error {
	c.before, c.order = txn.Contents{Rows: map[string]row.View{}}, nil
	stop, err := c.before.Add(c.table, page)
	if err != nil {
		return err
	}
	asked := c.namedRows(true)
	if len(asked) > 0 && stopsBefore(stop, asked[len(asked)-1].Start) {
		// A page that ends early has whole rows, so it is enough that it reaches the last one.
		if _, reached := c.before.Rows[string(asked[len(asked)-1].Start)]; !reached {
			return errRowsTooLarge
		}
	}
	asked = c.namedRows(false)
	for key, v := range c.before.Rows {
		_, found := slices.BinarySearchFunc(asked, []byte(key), func(s storeapi.Slice, key []byte) int {
			return bytes.Compare(s.Start, key)
		})
		if len(asked) > 0 && !found {
			continue // of another statement that is decided in the same round
		}
		if v.LiveAt(c.r.env.Now) {
			c.order = append(c.order, key)
		}
	}
	slices.Sort(c.order)
	if c.read.RowLimit == 1 && len(c.order) > 1 { // the limit was raised to get past tombstones
		c.order = c.order[:1]
	}
	return nil
}

// holds reports whether a statement's conditions hold.
func (c *conditional) holds(g *guardedWrite) (bool, error) {
	if g.w.If == nil {
		return true, nil
	}
	view, there := c.before.Static, len(c.before.Static) > 0 && c.before.Static.LiveAt(g.env.Now)
	if g.row != nil {
		view = c.before.Rows[string(g.row)]
		there = len(view) > 0 && view.LiveAt(g.env.Now)
	}
	switch {
	case g.w.If.NotExists:
		return !there, nil
	case g.w.If.Exists:
		return there, nil
	case g.strict && g.w.Updates && !there && (g.row != nil || len(c.order) == 0): // IF v = null would create the row
		return false, nil
	}
	if err := c.look(&g.env, g.row, view); err != nil {
		return false, err
	}
	return g.w.If.Hold(&g.env)
}

// look makes a row the one that env looks at; clustering nil: the statics alone.
func (c *conditional) look(env *plan.Env, clustering []byte, view row.View) (err error) {
	at := &env.Row
	*at = plan.Row{Table: c.table, Token: c.partition.Token, Key: c.partition.Key, Now: env.Now, Static: c.before.Static.Index()}
	if clustering == nil {
		at.Cells = row.View(nil).Index()
	} else {
		at.Cells = view.Index()
		if at.Clustering, _, err = c.table.SplitClusteringInto(nil, nil, clustering); err != nil {
			return err
		}
		c.table.Respell(at.Clustering, view)
	}
	at.KeyValues, err = c.table.SplitPartitionKey(nil, c.partition.Key)
	return err
}

// appliedColumn is the first of each result, and the only one where the statement was done.
func (c *conditional) appliedColumn() plan.ColumnSpec {
	return plan.ColumnSpec{Keyspace: c.table.Keyspace, Table: c.table.Name, Name: "[applied]", Type: types.BooleanType}
}

// result says whether the conditions held, and if not what was there instead.
func (c *conditional) result() (*Result, error) {
	res := &Result{Kind: ResultRows, Columns: []plan.ColumnSpec{c.appliedColumn()}}
	if c.applied {
		res.Rows, res.RowCount = types.AppendElement(nil, []byte{1}), 1
		return res, nil
	}
	columns, all := c.columns()
	statics, regulars := true, true
	if all { // as far as the statements are about them
		statics = slices.ContainsFunc(c.items, func(g guardedWrite) bool { return len(g.w.Statics) > 0 })
		regulars = slices.ContainsFunc(c.items, func(g guardedWrite) bool { return g.row != nil || g.w.If == nil && len(g.w.Cells) > 0 })
	}
	ordinals := make([]int, len(columns))
	for i, col := range columns {
		ordinals[i] = slices.Index(c.table.Columns, col)
	}
	env := c.r.env
	emit := func(clustering []byte, view row.View) error {
		if err := c.look(&env, clustering, view); err != nil {
			return err
		}
		res.Rows = types.AppendElement(res.Rows, []byte{0})
		for i, col := range columns {
			var v []byte
			if (statics || col.Kind != schema.Static) && (regulars || col.Kind != schema.Regular) {
				v = env.Row.Value(ordinals[i], col)
			}
			if err := env.Retain(2 * (4 + len(v))); err != nil {
				return err
			}
			res.Rows = types.AppendElement(res.Rows, v)
		}
		res.RowCount++
		return nil
	}
	for _, key := range c.order {
		if err := emit([]byte(key), c.before.Rows[key]); err != nil {
			return nil, err
		}
	}
	if res.RowCount == 0 && len(c.before.Static) > 0 && c.before.Static.LiveAt(env.Now) {
		if err := emit(nil, nil); err != nil {
			return nil, err
		}
	}
	if res.RowCount == 0 {
		res.Rows, res.RowCount = types.AppendElement(nil, []byte{0}), 1
		return res, nil
	}
	for _, col := range columns {
		res.Columns = append(res.Columns, plan.ColumnSpec{Keyspace: c.table.Keyspace, Table: c.table.Name, Name: col.Name, Type: col.Type})
	}
	return res, nil
}

// columns are those whose values are told: the ones that the conditions name, behind the key where there may be several rows; all of them where the question was whether
// the row exists.
func (c *conditional) columns() (list []*schema.Column, all bool) {
	if c.batch {
		list = slices.Concat(c.table.PartitionKey, c.table.Clustering)
	}
	for i := range c.items {
		cond := c.items[i].w.If
		if cond == nil {
			continue
		}
		if cond.Exists || cond.NotExists {
			return c.table.Columns, true
		}
		for _, col := range cond.Columns() {
			if !slices.Contains(list, col) {
				list = append(list, col)
			}
		}
	}
	return list, false
}
