package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
)

// The program that runs the node gets stopNotice to begin the stop. One that embeds a node may never do so.
const stopNotice, stopPoll = time.Second, 5 * time.Millisecond

func (a *API) drainRoute() httpapi.Extra {
	x := jsonRoute[httpapi.Health](http.MethodPost, "/v1/drain", "drain", "Finish running requests and stop this node", "", nil)
	x.Handler = a.drain
	return x
}

// drain starts a planned stop. The HTTP port closes before the last transactions end, so nodedb's commands cannot poll
// for the end. Their response therefore leaves the HTTP server, and ends when the node has stopped.
func (a *API) drain(w http.ResponseWriter, r *http.Request) {
	if err := a.Store.Flush(r.Context()); err != nil {
		refuseOperator(w, err)
		return
	}
	a.Fatal(ErrDrained)
	if r.UserAgent() == ringstatus.ToolAgent && a.beginsToStop(r.Context()) {
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			body, _ := json.Marshal(wellDone) // it has only text
			// The node stops whether or not the client still listens.
			_, _ = fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nConnection: close\r\n\r\n%s\n", body)
			context.AfterFunc(a.Lifetime, func() { _ = conn.Close() })
			return
		}
	}
	httpapi.Reply(w, wellDone)
}

func (a *API) beginsToStop(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, stopNotice)
	defer cancel()
	for a.Ready() {
		if clock.Sleep(ctx, stopPoll) != nil {
			return false
		}
	}
	return true
}
