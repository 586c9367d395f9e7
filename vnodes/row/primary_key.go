package row

import (
	"bytes"
	"cmp"

	"github.com/nodedb/nodedb/vnodes"
)

// A PrimaryKey identifies a row of a table, or the static row of a partition.
type PrimaryKey struct {
	Token           vnodes.Token
	Key, Clustering []byte
	Static          bool
}

// Compare orders rows as a scan does.
func (k *PrimaryKey) Compare(other *PrimaryKey) int {
	order := cmp.Or(cmp.Compare(k.Token, other.Token), bytes.Compare(k.Key, other.Key))
	switch {
	case order != 0 || k.Static && other.Static:
		return order
	case k.Static:
		return -1
	case other.Static:
		return 1
	}
	return bytes.Compare(k.Clustering, other.Clustering)
}

// Start returns a position from which a scan reads the row.
func (k *PrimaryKey) Start() *Position {
	at := &Position{Token: k.Token, Key: k.Key}
	if len(k.Clustering) > 0 {
		at.Clustering, at.Inclusive = k.Clustering, true
	}
	return at
}

// Keyed is a row with its primary key.
type Keyed struct {
	PrimaryKey
	Cells View
}

// KeyedRows lists the rows and static rows of valid mutations, in their order.
func KeyedRows(ms []Mutation) (list []Keyed) {
	for _, m := range ms {
		if header, _ := DecodeHeader(m.Header); len(header.Static) > 0 {
			list = append(list, Keyed{PrimaryKey{m.Token, m.Key, nil, true}, header.Static})
		}
		for _, e := range m.Rows {
			list = append(list, Keyed{PrimaryKey{m.Token, m.Key, e.Clustering, false}, e.Fragment})
		}
	}
	return list
}
