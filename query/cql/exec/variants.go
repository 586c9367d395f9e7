package exec

import (
	"strings"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/feature"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file keeps the values that earlier releases can't read out of a cluster until its upgrade is finished.

func errBeforeVariants(what, column string) error {
	return wire.Errorf(wire.CodeInvalid, "%s of column %s requires all nodes to run a release of "+
		"protocol version %d or later: finish the upgrade", what, column, feature.ExactTypes.Since()).
		WithState(sqlstate.FeatureNotSupported)
}

func (x *Executor) checkExactTypes(ch *schema.Change) error {
	if ch.More.SQL == nil || x.Has(feature.ExactTypes) {
		return nil
	}
	for _, c := range ch.More.SQL.Columns {
		if strings.HasPrefix(c.Declaration.SQLType, types.ExactPrefix) || c.Declaration.Collation() != "" {
			return errBeforeVariants("the SQL TYPE", c.Column)
		}
	}
	return nil
}

func (m *mutator) checkNullElements(col *schema.Column, value []byte) {
	if !m.r.x.Has(feature.NullElements) && col.Type.HasNull(value) {
		m.refuse(errBeforeVariants("a NULL element", col.Name))
	}
}
