package admin

import (
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/nodedb/nodedb/node/monitor/profiler"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
)

// profileSendTimeout is how long a client may take to read a profile.
const profileSendTimeout = time.Minute

func (a *API) profileRoute() httpapi.Extra {
	return httpapi.Extra{
		Route: httpapi.Route{
			Method: http.MethodGet, Path: "/v1/profile/{kind}", ID: "profile",
			Summary: "Take a Go profile of this node",
			Description: "The kind is cpu, heap, allocs, goroutine, mutex or block for go tool pprof, or trace for go tool " +
				"trace.",
			Parameters: []httpapi.Parameter{
				httpapi.Text("seconds", "the duration (at most 120)").Numbers(0, profiler.MaxDuration.Seconds()),
			},
			PathParameters: []httpapi.Parameter{httpapi.Text("kind", "").OneOf(profiler.Names()...)},
			Answers:        httpapi.Binary("the profile"),
		},
		Handler: func(w http.ResponseWriter, r *http.Request) {
			if err := a.sendProfile(w, r); err != nil {
				httpapi.Refuse(w, err)
			}
		},
		EndsAtShutdown: true,
	}
}

func (a *API) sendProfile(w http.ResponseWriter, r *http.Request) error {
	kind, err := profiler.Lookup(r.PathValue("kind"))
	if err != nil {
		return wire.Errorf(wire.CodeInvalid, "%v", err)
	}
	duration := kind.Default
	if text := r.URL.Query().Get("seconds"); text != "" {
		seconds, err := strconv.ParseFloat(text, 64)
		limit := profiler.MaxDuration.Seconds()
		if valid := err == nil && seconds > 0 && seconds <= limit; !valid {
			return wire.Errorf(wire.CodeInvalid, "seconds must be above 0 and at most %v; got %.30q", limit, text)
		}
		duration = time.Duration(seconds * float64(time.Second))
	}
	a.Logger.Info("taking a profile", "kind", kind.Name, "duration", duration, "role", httpapi.RoleOf(r))
	err = kind.Take(r.Context(), duration, func(profile []byte) {
		w.Header().Set("Content-Type", "application/octet-stream")
		// These calls fail only if the client has gone.
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(profileSendTimeout))
		_, _ = w.Write(profile)
	})
	switch {
	case errors.Is(err, profiler.ErrBusy):
		return wire.Errorf(wire.CodeOverloaded, "%v", err)
	case errors.Is(err, profiler.ErrTooLarge):
		return wire.Errorf(wire.CodeInvalid, "%v", err)
	}
	return err
}
