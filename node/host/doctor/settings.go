package doctor

import (
	"fmt"
	"maps"
	"slices"
)

// settings checks that a member has the settings of the others.
func (d *Diagnosis) settings(c *Cluster, m *Member) {
	at, v := m.Address, m.Vitals
	for _, name := range shared {
		d.check("settings", v.Shared[name] != c.Self.Shared[name], Warning, at,
			fmt.Sprintf("has %s set to %s, but %s has %s", name, v.Shared[name], c.Address, c.Self.Shared[name]),
			"Use the same value on all nodes.")
	}
	for _, name := range slices.Sorted(maps.Keys(v.Settings)) {
		if why := v.Settings[name].Unused; why != "" {
			d.check("settings", true, Warning, at, fmt.Sprintf("does not use the cluster's value of %s: %s", name, why),
				"Unless that is intended, see nodedb settings, which lists the values of all nodes.")
		}
	}
}
