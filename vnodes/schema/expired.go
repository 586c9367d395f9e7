package schema

// MayFreeExpired reports whether replicas may free a stored table's expired values before the purge. Series tables have
// no TTLs. Of the hidden tables, only the copy of a history has values that expire; the others hold keys.
func (c *Catalog) MayFreeExpired(t *Table) bool {
	named, ok := c.Table(t.Keyspace, t.Name)
	return t.ReadBack > 0 || ok && named.Storage == t.Storage && t.Base == nil && t.Series == nil
}
