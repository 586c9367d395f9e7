package schema

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// This file says what an ALTER TABLE that names a companion may do to it.

// CheckCompanionChange refuses an ALTER TABLE that takes from a companion, or from a bucket, what the pair works by.
// Adding a dropped column again would not bring its data back. The proposer checks this, so that it holds during an upgrade.
func (c *Catalog) CheckCompanionChange(ch *Change) error {
	t, exists := c.Table(ch.Keyspace, ch.Name)
	if !exists || ch.Op != AlterTable {
		return nil
	}
	if err := c.checkFormerRollups(t, ch); err != nil {
		return err
	}
	k := c.Keyspaces[t.Keyspace]
	switch owner := k.Owner(t); {
	case owner != nil && owner.Series != nil:
		pair := RollupPair{owner, t}
		return cmp.Or(pair.checkKept(ch), pair.checkAdded(k, ch), pair.checkMasks(ch))
	case t.Keyspace != BucketKeyspace: // a restored copy, which S3's API doesn't serve
	case owner != nil:
		return cmp.Or(BucketChunks.checkKept(owner, t, ch), BucketChunks.checkDeletable(t, ch))
	case t.Has(TraitBucket):
		return BucketRecords.checkKept(t, t, ch)
	}
	return nil
}

// checkFormerRollups refuses to give a table its former rollup table back. DELETE and TRUNCATE have not reached it since.
func (c *Catalog) checkFormerRollups(t *Table, ch *Change) error {
	if t.Series == nil || t.Has(TraitRollups) || ch.Options[optionSeries] == "" {
		return nil
	}
	next, _, refused := c.Apply(ch, c.Epoch+1)
	if refused != nil {
		return nil //nolint:nilerr // the metadata log reports what is wrong with the change
	}
	altered, _ := next.TableByStorage(t.Storage)
	former, ok := c.Table(t.Keyspace, altered.CompanionName())
	if !ok || former.PartOf != t.ID {
		return nil
	}
	return about("WITH series", invalid("Table %s may have rollups of points that were deleted from %s since, and "+
		"'keep_rollup' would bring them back. Drop %[3]s first. To use its rows anyway, rename it, and "+
		"rename it back", former.FullName(), t.Name, former.Name))
}

// takenNames returns the names that the change takes from columns.
func (c *Change) takenNames() []string {
	names := slices.Clone(c.Dropped)
	for _, pair := range c.Renamed {
		names = append(names, pair[0])
	}
	return names
}

// requiresValue reports whether the change gives a column the constraint NOT NULL.
func (c *Change) requiresValue(column string) bool {
	inSQL := func(e ColumnEdit) bool { return e.Column == column && e.NotNull != nil && *e.NotNull }
	inCQL := func(r ColumnRules) bool {
		return r.Column == column && slices.ContainsFunc(r.Rules.Checks, isMandatory)
	}
	return slices.ContainsFunc(c.sql().Edits, inSQL) || c.More.SetChecks && slices.ContainsFunc(c.More.Rules, inCQL)
}

// checkKept refuses a change that takes one of the layout's columns from one of a bucket's two tables.
func (layout Layout) checkKept(bucket, altered *Table, ch *Change) error {
	for _, name := range ch.takenNames() {
		if slices.ContainsFunc(layout, func(d ColumnDef) bool { return d.Name == name }) {
			return invalid("Cannot drop or rename column %s of %s.%s, because an S3 bucket stores its objects in it. "+
				"To delete the bucket, drop %[2]s.%[4]s", name, bucket.Keyspace, altered.Name, bucket.Name)
		}
	}
	return nil
}

// checkDeletable refuses NOT NULL on the cells that the bucket deletes to free an object's space.
func (layout Layout) checkDeletable(chunks *Table, ch *Change) error {
	for _, d := range layout {
		if d.Kind == Regular && ch.requiresValue(d.Name) {
			return invalid("Column %s of %s cannot be NOT NULL, because an S3 bucket sets it to null when it deletes an object",
				d.Name, chunks.FullName())
		}
	}
	return nil
}

// summaryNamed returns the source's column that a column of its rollup table stands for, and the type that this
// requires. The source is nil for any other name.
func (p RollupPair) summaryNamed(name string) (source *Column, want *types.Type) {
	for _, c := range p.Source.Columns {
		if suffix, ok := strings.CutPrefix(name, c.Name); ok && slices.Contains(c.rollupSuffixes(), suffix) {
			return c, p.Source.SummaryType(c, suffix)
		}
	}
	return nil, nil
}

// checkKept refuses to drop or rename a summary. A field's summary of the wrong type may go, since it is of no use.
func (p RollupPair) checkKept(ch *Change) error {
	for _, name := range ch.takenNames() {
		source, want := p.summaryNamed(name)
		c, exists := p.Rollups.Column(name)
		if exists && source != nil && (source.Kind != Regular || c.Type.Kind == want.Kind) {
			return about(name, invalid("Cannot drop or rename column %s of %s, which holds %s: alter that table instead",
				name, p.Source.place.nameOf(p.Source.Keyspace, p.Rollups.Name), p.Source.holds()))
		}
	}
	return nil
}

// checkAdded refuses to give a summary's name to a column of another type.
func (p RollupPair) checkAdded(k *Keyspace, ch *Change) error {
	var failed error
	for _, d := range ch.Columns {
		if of, err := k.parse(d.Name, d.Type); err == nil && p.Rollups.byName[d.Name] == nil { // Apply reports the other cases
			failed = cmp.Or(failed, p.checkType(d.Name, of))
		}
	}
	for _, pair := range ch.Renamed {
		if c, ok := p.Rollups.Column(pair[0]); ok {
			failed = cmp.Or(failed, p.checkType(pair[1], c.Type))
		}
	}
	return failed
}

// CheckTypes fails if a column of the rollup table has a summary's name and another type. A user may have
// created that column before the table had its source.
func (p RollupPair) CheckTypes() error {
	for _, c := range p.Rollups.Regulars {
		if err := p.checkType(c.Name, c.Type); err != nil {
			return fmt.Errorf("%w: drop or rename it", err)
		}
	}
	return nil
}

func (p RollupPair) checkType(name string, of *types.Type) error {
	if source, want := p.summaryNamed(name); source != nil && of.Kind != want.Kind {
		return about(name, invalid("Column %s of %s holds a summary of %s.%s, so its type must be %s, not %s",
			name, p.Source.place.nameOf(p.Source.Keyspace, p.Source.CompanionName()), p.Source.Name, source.Name, want, of))
	}
	return nil
}

// checkMasks refuses to unmask the summary of a masked column. Another mask may replace that of a summary, except
// of the count: a query tells by a null count that it cannot see the summaries.
func (p RollupPair) checkMasks(ch *Change) error {
	if !ch.More.SetMask {
		return nil
	}
	for _, r := range ch.More.Rules {
		source, _ := p.summaryNamed(r.Column)
		if source == nil || source.Mask == nil {
			continue
		}
		if mask := r.Rules.Mask; mask == nil || r.Column == source.Name+RollupCount && mask.Function != "mask_null" {
			return about(r.Column, invalid("Column %s of %s has its mask from column %s of %s: alter that column instead",
				r.Column, p.Source.place.nameOf(p.Source.Keyspace, p.Rollups.Name), source.Name, p.Source.FullName()))
		}
	}
	return nil
}

// checkRenameOfRollups refuses a role's RENAME of masked rollups, after which the role could drop their masks, unless
// it may see the values or unmask the owner anyway.
func (c *Catalog) checkRenameOfRollups(ch *Change, role string) error {
	t, exists := c.Table(ch.Keyspace, ch.Name)
	if !exists || ch.Op != AlterTable || ch.sql().RenameTo == "" {
		return nil
	}
	owner := c.Keyspaces[t.Keyspace].Owner(t)
	if owner == nil || owner.Series == nil || !owner.Masked() || !t.Masked() {
		return nil
	}
	me, points := c.Roles.Access(role), TableResource(t.Keyspace, owner.Name)
	if me != nil && (me.May(MayAlter, points) || me.May(MayUnmask, TableResource(t.Keyspace, t.Name))) {
		return nil
	}
	return fmt.Errorf("table %s has the masks of %s, and role %s has no ALTER or UNMASK permission on %s",
		t.Name, owner.FullName(), role, points)
}

// inheritMasks masks the summaries of masked columns in the table that the change names, and in its rollup tables. It
// covers each way in which a column becomes a summary: CREATE TABLE, ADD, and a RENAME of a column or of either table.
func (e *edit) inheritMasks() {
	if !e.ch.More.Companions && e.ch.Op != ChangeDraft {
		return
	}
	keyspace := func() *Keyspace { return e.next.Keyspaces[e.ch.Keyspace] } // each change of a mask replaces it
	t := keyspace().Tables.Get(cmp.Or(e.ch.sql().RenameTo, e.ch.Name))
	if t == nil || t.Series == nil {
		return
	}
	for t = cmp.Or(keyspace().Owner(t), t); keyspace().Companion(t) != nil; t = keyspace().Companion(t) {
		e.maskRollups(keyspace().Companion(t), t, t)
	}
}

// restrictedBy returns a warning if the table's companion has gained a rule that the table's users will meet, or "".
func (t *Table) restrictedBy(was, now *Table) string {
	for _, c := range now.Columns {
		old := cmp.Or(was.byName[c.Name], &Column{})
		if len(c.Checks) > len(old.Checks) {
			effect := "an upload that violates the constraint fails"
			if t.Series != nil {
				effect = "while a summary violates the constraint, no points of " + t.Name + " expire"
			}
			return fmt.Sprintf("Table %s holds %s, so %s.", now.Name, t.holds(), effect)
		}
		if t.Series == nil || c.Mask == nil || old.Mask != nil {
			continue
		}
		if source, _ := (RollupPair{t, now}).summaryNamed(c.Name); source != nil && source.Mask == nil {
			return fmt.Sprintf("Table %s holds %s, so the mask of %s also applies to queries of %s that reach expired points.",
				now.Name, t.holds(), c.Name, t.Name)
		}
	}
	return ""
}
