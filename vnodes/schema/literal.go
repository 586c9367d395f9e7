package schema

import (
	"regexp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Masks, CHECKs, INITCONDs and the conditions of materialized views store each constant twice: as the CQL text that the
// user wrote, and as its value. The value is what counts. It refers to the fields of a user type by position, so ALTER TYPE
// never outdates it, while the text refers to them by name. A constant whose text can name a user type or a field is
// therefore printed from its value and the type as it is now. The stored text is never rewritten.

// typeHint matches the end of a type hint before a literal that may be a user type's, as in (address){zip: 1} or
// (address)null. A match inside a string does no harm: the value prints as an equal constant.
var typeHint = regexp.MustCompile(`\)\s*[{\[(nN]`)

// canBeOutdated reports whether a change of user types can make the text of a constant of type t wrong.
func canBeOutdated(t *types.Type, text string) bool {
	return containsKind(t, types.UDT) || typeHint.MatchString(text)
}

// currentText is a stored constant as CQL that is valid now.
func currentText(t *types.Type, text string, value []byte) string {
	if !canBeOutdated(t, text) {
		return text
	}
	return literalOf(t, value)
}

// literalOf prints a value. Fields that its type has gained since are printed as null, as they are when the text is read again.
func literalOf(t *types.Type, value []byte) string {
	if t.Validate(value) == nil {
		value = t.Canonical(value)
	}
	return string(t.AppendLiteral(nil, value))
}

// MaskArguments returns the arguments of the column's mask as CQL.
func (c *Column) MaskArguments() []string {
	var list []string
	for _, a := range c.Mask.Args {
		t := c.Type // of mask_replace
		if c.Mask.Function != "mask_replace" {
			t = types.VarcharType
			if a.Type == types.IntType.String() {
				t = types.IntType
			}
		}
		list = append(list, currentText(t, a.Text, a.Value))
	}
	return list
}

// current returns the check of a column of type t with text that is valid now.
func (k Check) current(t *types.Type) *Check {
	if strings.HasSuffix(k.Of, "LENGTH") {
		t = types.IntType
	}
	if k.Text != "" {
		k.Text = currentText(t, k.Text, k.Value)
	}
	return &k
}

// InitialCondition returns the INITCOND of an aggregate of keyspace k as CQL, or "" if there is none.
func (f *Function) InitialCondition(k *Keyspace) string {
	t, err := k.Type(f.StateType)
	if f.InitialText == "" || err != nil {
		return f.InitialText
	}
	return currentText(t, f.InitialText, f.Initial)
}

// rightSide returns what a condition of a view of base compares its columns with, as CQL.
func (c *Condition) rightSide(base *Table) string {
	outdated := func(column string) bool { return canBeOutdated(base.byName[column].Type, c.Text) }
	if c.Op == NotNull || !slices.ContainsFunc(c.Columns, outdated) {
		return c.Text
	}
	var sides []string
	for _, values := range c.Values {
		var parts []string
		for i, value := range values {
			parts = append(parts, literalOf(base.byName[c.Columns[i]].Type, value))
		}
		side := strings.Join(parts, ", ")
		if len(parts) > 1 {
			side = "(" + side + ")"
		}
		sides = append(sides, side)
	}
	if c.Op == "IN" {
		return "(" + strings.Join(sides, ", ") + ")"
	}
	return strings.Join(sides, ", ")
}
