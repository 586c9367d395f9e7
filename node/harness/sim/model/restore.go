package model

import "slices"

// RestoreVerdict judges the restore of a backup's table into a keyspace. k and into are nil if they do not exist.
func RestoreVerdict(backedUp *Keyspace, from *Table, k *Keyspace, into *Table, merge bool) Verdict {
	if into != nil && !merge {
		return Refuse
	}
	if into != nil && (into.Decimal != from.Decimal || into.Ordered != from.Ordered) {
		return Refuse
	}
	if into != nil {
		lacks := slices.ContainsFunc(from.Columns, func(column string) bool { return !into.HasColumn(column) })
		if lacks || into.Clustering != from.Clustering {
			return Either
		}
	}
	if k != nil && !TypeFits(backedUp, k) {
		return Either
	}
	return Accept
}

// TypeFits reports whether the cluster's type provably takes the values of the backup's. Added fields do no harm. A
// renamed field can be told from a new type of the same name only by a column that has had the type all along.
func TypeFits(backedUp, k *Keyspace) bool {
	was, is := backedUp.Type.Fields, k.Type.Fields
	if len(is) == 0 || len(is) >= len(was) && slices.Equal(is[:len(was)], was) {
		return true
	}
	for name, old := range backedUp.Tables {
		if t := k.Tables[name]; t != nil && t.HasColumn("u") && old.HasColumn("u") && t.TypeColumn == old.TypeColumn {
			return true
		}
	}
	return false
}
