package schema

import "fmt"

// ConsumerWarning says what the consumers of a table's changes miss after a change that led from c to next, or returns "".
func (c *Catalog) ConsumerWarning(ch *Change, next *Catalog) string {
	was, existed := c.Table(ch.Keyspace, ch.Name)
	t, exists := next.Table(ch.Keyspace, ch.Name)
	if exists && t.expiresUnlogged() && (!existed || !was.expiresUnlogged()) {
		return fmt.Sprintf("The rows of %s expire by default_time_to_live, and an expiry has no event in the change "+
			"log. A consumer that keeps a copy must delete values at the expires_at of their events.", t.FullName())
	}
	return ""
}

func (t *Table) expiresUnlogged() bool {
	return t.Log != nil && isMapText(t.Options.Option(OptionCDC)) && t.Options.DefaultTTL > 0
}
