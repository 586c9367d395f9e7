package query

import (
	"slices"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// operationOf classifies a statement for the request metrics.
func operationOf(p *plan.Plan) metrics.Operation {
	switch body := p.Body.(type) {
	case *plan.Select:
		return metrics.OpRead
	case *plan.Write:
		if body.If != nil {
			return metrics.OpLWT
		}
		return metrics.OpWrite
	case *plan.Batch:
		if slices.ContainsFunc(body.Writes, func(w *plan.Write) bool { return w.If != nil }) {
			return metrics.OpLWT
		}
		return metrics.OpBatch
	case *plan.Transaction:
		return metrics.OpLWT
	case *sql.Statement:
		return metrics.OpSQL
	case *plan.Change, plan.Definition:
		return metrics.OpSchema
	}
	return metrics.OpOther
}

// operationOfBatch classifies a protocol-level batch. An item has no plan if its statement was refused.
func operationOfBatch(items []exec.BatchItem) metrics.Operation {
	for i := range items {
		if items[i].Plan != nil && operationOf(items[i].Plan) == metrics.OpLWT {
			return metrics.OpLWT
		}
	}
	return metrics.OpBatch
}

// ErrorKindOf classifies an error code for the request metrics.
func ErrorKindOf(code wire.ErrorCode) metrics.ErrorKind {
	switch code {
	case wire.CodeUnavailable, wire.CodeBootstrapping:
		return metrics.ErrorUnavailable
	case wire.CodeReadTimeout, wire.CodeWriteTimeout, wire.CodeCASUnknown:
		return metrics.ErrorTimeout
	case wire.CodeOverloaded:
		return metrics.ErrorOverloaded
	case wire.CodeCredentials, wire.CodeUnauthorized:
		return metrics.ErrorUnauthorized
	case wire.CodeProtocol, wire.CodeSyntax, wire.CodeInvalid, wire.CodeConfig, wire.CodeAlreadyExists, wire.CodeFunctionFailure:
		return metrics.ErrorInvalid
	case wire.CodeUnprepared:
		return metrics.ErrorUnprepared
	}
	return metrics.ErrorServer
}
