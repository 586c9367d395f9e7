package kinds

import (
	"slices"
	"testing"

	"github.com/nodedb/nodedb/node/cli"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// otherCommands are no operation on tables, by their reasons.
var otherCommands = map[string][]string{
	"takes no table": {
		"start", "demo", "doctor", "health", "tablespaces", "settings", "cert", "access-key", "generate", "version",
		"replication",
		"statements",
		"jobs", "profile", "backup list", "upgrade",
	},
	"only reports": {"status", "hot", "tombstones", "verify", "check-bucket", "changes digest"},
	"copies stored rows between replicas, whatever their kind": {
		"ring", "decommission", "remove", "recover", "failover", "failback", "repair", "scrub",
	},
	"sends the user's statements, or uses tables of its own": {"shell", "bench"},
}

// alterableTraits are those that ALTER TABLE can switch on, which makes them operations too.
var alterableTraits = []schema.Feature{schema.TraitTransactional, schema.TraitChangeLog, schema.TraitHistory}

func TestEveryOperationHasAStep(t *testing.T) {
	for _, operation := range slices.Concat(schema.Operations(), alterableTraits) {
		if !slices.ContainsFunc(steps, func(s step) bool { return s.operation == operation }) {
			t.Errorf("no step has the operation %q: add one to steps", operation)
		}
	}
}

func TestEveryCommandHasAStep(t *testing.T) {
	var listed, existing []string
	for _, s := range steps {
		listed = append(listed, s.commands...)
	}
	for _, names := range otherCommands {
		listed = append(listed, names...)
	}
	for _, c := range cli.Commands(nil) {
		existing = append(existing, c.Name)
		if slices.ContainsFunc(steps, func(s step) bool { return slices.Contains(s.commands, c.Name) }) {
			for _, sub := range c.Subcommands {
				existing = append(existing, c.Name+" "+sub.Name)
			}
		}
	}
	for _, name := range existing {
		if !slices.Contains(listed, name) {
			t.Errorf("no step runs nodedb %s: add an operation to the rules and a step, or list it in otherCommands", name)
		}
	}
	for _, name := range listed {
		if !slices.Contains(existing, name) {
			t.Errorf("nodedb %s is listed, and is no command", name)
		}
	}
}
