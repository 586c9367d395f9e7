package backup

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/vnodes/base/feature"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// setProperties plans the properties, such as comments, that the restored objects lack in the cluster.
func (p *planner) setProperties() {
	for _, from := range p.keyspaces() {
		name := p.keyspaceName(from)
		whole := slices.Contains(p.whole, from) || p.live.Keyspaces[name] == nil
		properties := p.backup.Keyspaces[from].SortedProperties()
		if p.of06[from] {
			properties = append(properties, schema.Compatibility06)
		}
		for _, property := range properties {
			k, key := p.catalog.Keyspaces[name], property.Key
			isItsTable := func(t *schema.Table) bool { return t.Keyspace == from && t.Name == key.Name }
			wanted := whole || key.Kind != schema.DatabaseSetting && slices.ContainsFunc(p.tables, isItsTable)
			if wanted && k.HasObject(key) && k.Properties[key] == "" {
				statement := plan.PropertyStatement(k, property)
				list := &p.after
				if key == schema.Compatibility06.Key {
					list = &p.last
				}
				p.addOrLeaveOut(list, statement, statement)
			}
		}
	}
}

// fitCompatibility reports what the setting compatibility means for the restore, and leaves the setting out if the
// cluster cannot store it yet. A cluster that is still at the version of release 0.6.0 adds it when its upgrade ends.
func (r *restoring) fitCompatibility(clusterVersion byte) {
	if !feature.Compatibility.In(clusterVersion) {
		if feature.Meanings07.In(clusterVersion) && len(r.last) > 0 {
			r.notes = append(r.notes, "Finish the upgrade, and then run: "+strings.Join(r.last, " "))
		}
		r.last = nil
		return
	}
	for _, from := range r.asked.keyspaces() {
		name := r.asked.keyspaceName(from)
		database := r.asked.live.DatabaseOf(name)
		note := ""
		switch had := dialect.Like06(r.asked.live, name); {
		case database != "" && !had && dialect.Like06(r.outcome, name):
			note = "Database " + database + " gets compatibility = 0.6 from the backup."
		case had && r.roles && !r.asked.of06[from]:
			note = "Check the restored owners and privileges in database " + database +
				": with compatibility = 0.6, objects get no owners, and a grant of all writes includes TRUNCATE."
		}
		if note != "" && !slices.Contains(r.notes, note) {
			r.notes = append(r.notes, note)
		}
	}
}
