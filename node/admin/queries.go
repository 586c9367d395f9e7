package admin

import (
	"net/http"
	"time"

	"github.com/nodedb/nodedb/node/admin/api"
)

func (a *API) jobs(*http.Request) (api.Jobs, error) { return api.Jobs{Jobs: a.Jobs.Jobs()}, nil }

func (a *API) lockWaits(*http.Request) (api.LockWaits, error) {
	answer := api.LockWaits{Waits: []api.LockWait{}}
	for _, w := range a.LockWaits() {
		answer.Waits = append(answer.Waits, api.LockWait{
			Node: w.Node, PID: w.PID, BlockingNode: w.BlockingNode, BlockingPID: w.BlockingPID, BlockerWaits: w.Queued,
			Lock: w.Lock, Mode: w.Mode, Seconds: max(0, time.Since(time.UnixMicro(w.Since)).Seconds()),
		})
	}
	return answer, nil
}
