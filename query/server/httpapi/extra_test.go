package httpapi

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
)

func TestARouteEndsAtShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Options{Extra: []Extra{{
			Route: Route{Method: http.MethodGet, Path: "/long"}, EndsAtShutdown: true,
			Handler: func(w http.ResponseWriter, r *http.Request) {
				<-r.Context().Done()
				Refuse(w, context.Cause(r.Context()))
			},
		}}})
		w := httptest.NewRecorder()
		go s.Handler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/long", http.NoBody))
		synctest.Wait()
		err := s.Shutdown(t.Context())
		synctest.Wait()
		if err != nil || w.Code != http.StatusServiceUnavailable {
			t.Errorf("status %d, %v", w.Code, err)
		}
	})
}
