package sql

func init() {
	topic := functionDocs[0]
	topic.title, topic.note = "Subtotals", "See [ROLLUP, CUBE and GROUPING SETS](sql-queries.md#subtotals)."
	topic.functions = [][2]string{
		{"grouping(key, …) → int", "A bit for each key that is not in the grouping set of the row. The last key is bit 0."},
	}
	functionDocs = append(functionDocs, topic)
}
