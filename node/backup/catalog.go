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

// hidePasswords removes the password hashes from a partial backup, and reports whether the backup is one.
func (m *manifest) hidePasswords() (partial bool, _ error) {
	indexed := *m
	if indexed.index(); indexed.inScope(everything) {
		return false, nil
	}
	st, err := metalog.DecodeState(m.State)
	if err == nil {
		st.Catalog = schema.PasswordHashes.RemovedFrom(st.Catalog)
		m.State = st.Append(nil)
	}
	return true, err
}

// catalogToStore returns a catalog as an archive run has it. A run for some tables has no password hashes.
func (a *archiving) catalogToStore(stored []byte) ([]byte, error) {
	if !a.partial {
		return stored, nil
	}
	c, err := schema.DecodeCatalog(stored)
	if err != nil {
		return nil, err
	}
	return schema.PasswordHashes.RemovedFrom(c).Append(nil), nil
}
