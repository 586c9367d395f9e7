package httpapi

import (
	"net/http"

	"github.com/nodedb/nodedb/query/wire"
)

// Starting returns the handler of a process that has no Server yet. Liveness probes succeed, and all else gets 503.
// The origins are as in Options.
func Starting(origins []string) http.Handler {
	return withCORS(origins, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/livez" || r.URL.Path == "/-/healthy" {
			answerJSON(w, Health{"ok"})
			return
		}
		refuse(w, problemf(http.StatusServiceUnavailable, wire.CodeBootstrapping,
			"not ready: the node is starting or recovering; its log says what it waits for"))
	}))
}
