package backup

import (
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// setProperties plans the properties, such as comments, that the restored objects lack in the cluster.
func (p *planner) setProperties() {
	for _, from := range p.keyspaces() {
		name := p.keyspaceName(from)
		whole := slices.Contains(p.whole, from) || p.live.Keyspaces[name] == nil
		for _, property := range p.backup.Keyspaces[from].DeclaredProperties() {
			k, key := p.catalog.Keyspaces[name], property.Key
			isItsTable := func(t *schema.Table) bool { return t.Keyspace == from && t.Name == key.Name }
			wanted := whole || key.Kind != schema.DatabaseSetting && slices.ContainsFunc(p.tables, isItsTable)
			if wanted && k.HasObject(key) && k.Properties[key] == "" {
				statement := plan.PropertyStatement(k, property)
				p.addOrLeaveOut(&p.after, statement, statement)
			}
		}
	}
}
