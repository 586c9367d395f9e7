package backup

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A database with point-in-time recovery has its former definitions in the catalog (schema.Recovery). So the first run
// after a time has the exact schema of that time, and nothing of past_schema.go is in doubt.

// isNamed also accepts the name of a table's database.
func (l *timeline) isNamed(t *schema.Table, name string) bool {
	return isNamed(t, name) || l.principals[t.Keyspace] == name
}

func (l *timeline) learnPrincipals(keyspaces map[string]*schema.Keyspace) {
	for name, k := range keyspaces {
		l.principals[name] = k.Principal()
	}
}

// recoveriesAt returns the named databases that had point-in-time recovery at a time, by their principal keyspaces.
// Without names it returns those that the destination has.
func (l *timeline) recoveriesAt(at int64, names []string) map[string]*schema.Recovery {
	_, after := l.around(at)
	found := map[string]*schema.Recovery{}
	for principal, k := range l.schemas[after].catalog.Keyspaces {
		wanted := slices.ContainsFunc(names, func(name string) bool { return l.principals[keyspaceIn(name)] == principal }) ||
			len(names) == 0 && slices.ContainsFunc(l.backups, func(m *manifest) bool { return m.inScope(principal) })
		if wanted && k.Recovery != nil && k.Recovery.Began <= at {
			found[principal] = k.Recovery
		}
	}
	return found
}

// settled returns the last time up to at when the change logs had only whole transactions of the named databases.
func (l *timeline) settled(at int64, names []string) int64 {
	for _, recovery := range l.recoveriesAt(at, names) {
		if earlier := recovery.Settled(at); earlier < at {
			return l.settled(earlier, names)
		}
	}
	return at
}

// rewind gives the two schemas around a time the definitions that the named databases had then.
func (l *timeline) rewind(at int64, names []string) error {
	if settled := l.settled(at, names); settled < at {
		return fmt.Errorf("a migration or a large transaction was committing then: restore to %s, which is just before it, "+
			"or to a later time", timeText(settled))
	}
	before, after := l.around(at)
	for principal, recovery := range l.recoveriesAt(at, names) {
		if at < recovery.Since {
			return fmt.Errorf("the schema of %s between %s and %s expired before it was archived: choose another time, "+
				"and archive more often", principal, timeText(l.schemas[before].time), timeText(recovery.Since))
		}
		then, err := l.schemas[after].catalog.DatabaseAt(principal, at)
		if err != nil {
			return err
		}
		maps.Copy(l.exact, then)
	}
	if len(l.exact) == 0 {
		return nil
	}
	l.learnPrincipals(l.exact)
	for _, i := range []int{before, after} {
		keyspaces, holds := maps.Clone(l.schemas[i].catalog.Keyspaces), l.schemas[i].holds
		maps.DeleteFunc(keyspaces, func(_ string, k *schema.Keyspace) bool { return l.exact[k.Principal()] != nil })
		maps.Copy(keyspaces, l.exact)
		l.schemas[i].catalog = &schema.Catalog{Keyspaces: keyspaces}
		l.schemas[i].holds = func(t *schema.Table) bool { return l.exact[t.Keyspace] != nil || holds(t) }
	}
	return nil
}

// enableRecovery plans the switch for the keyspaces that the restore creates. It follows the rows, which so need not
// pass through the change logs.
func (p *planner) enableRecovery() {
	for _, from := range p.whole {
		name := p.keyspaceName(from)
		resumed := slices.ContainsFunc(p.tables, func(t *schema.Table) bool { return p.targets[t].existed && p.targets[t].incomplete })
		switch {
		case p.backup.Keyspaces[from].Recovery == nil, p.unlogged, p.live.RecoveryOf(name) != nil:
		case p.live.Keyspaces[name] != nil && !resumed:
			p.note("%s existed already, and lacks the backup's option %s.", name, schema.RecoveryOption)
		default:
			p.addOrLeaveOut(&p.after, "Point-in-time recovery of "+name,
				fmt.Sprintf("ALTER KEYSPACE %s WITH %s = true", types.QuoteName(name), schema.RecoveryOption))
			if p.nodes != nil {
				p.note("%s has point-in-time recovery, which covers the times after its next backup.", name)
			}
		}
	}
}

func keyspaceIn(name string) string {
	keyspace, _, _ := strings.Cut(name, ".")
	return keyspace
}
