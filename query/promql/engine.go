package promql

import (
	"github.com/prometheus/prometheus/promql"
)

// Result is the answer to a query.
type Result = promql.Result
