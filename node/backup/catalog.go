package backup

import (
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A stored catalog has hidden keyspaces while a SQL transaction has uncommitted schema changes. No backup or restore
// must see those, so this package decodes catalogs only here.

func decodeCatalog(stored []byte) (*schema.Catalog, error) {
	c, err := schema.DecodeCatalog(stored)
	return c.Public(), err
}

func decodeState(stored []byte) (*metalog.State, error) {
	st, err := metalog.DecodeState(stored)
	if err == nil {
		st.Catalog = st.Catalog.Public()
	}
	return st, err
}
