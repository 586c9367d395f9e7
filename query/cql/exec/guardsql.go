package exec

import "github.com/nodedb/nodedb/coordinator/consistency"

// The scans of an SQL query run without guardrails, because their pages and keys are not the client's. The methods here
// apply the guardrails to what the client did ask for.

// GuardReadLevel applies the guardrails of read consistency levels.
func (x *Executor) GuardReadLevel(level consistency.Level) (warnings []string, err error) {
	r, g := request{x: x}, x.guards.Load()
	err = r.guardLevel("read", level, g.ReadLevelsWarned, g.ReadLevelsDisallowed)
	return r.warnings, err
}

// GuardPartitions applies the guardrails of IN restrictions to the number of a table's partitions that a query names.
func (x *Executor) GuardPartitions(table string, partitions int) (warnings []string, err error) {
	r, g := request{x: x}, x.guards.Load()
	warning, failure := exceeds("The query selects %d partitions of table %s", partitions, table)
	err = r.guard("in_select_cartesian_product", partitions, g.ProductWarn, g.ProductFail, warning, failure)
	if err == nil {
		err = r.guard("partition_keys_in_select", partitions, g.PartitionsWarn, g.PartitionsFail, warning, failure)
	}
	return r.warnings, err
}
