package backup

import (
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A stored catalog has hidden keyspaces, and temporary columns and indexes, while a SQL transaction has uncommitted schema
// changes. No backup or restore must see those, so this package decodes catalogs only here.

func decodeCatalog(stored []byte) (*schema.Catalog, error) {
	c, err := schema.DecodeCatalog(stored)
	return c.RolledBack(), err
}

func decodeState(stored []byte) (*metalog.State, error) {
	st, err := metalog.DecodeState(stored)
	if err == nil {
		st.Catalog = st.Catalog.RolledBack()
	}
	return st, err
}
