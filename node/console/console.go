// Package console is the pages that a node shows at its HTTP port: plain modules that ask the same routes as any client, as the person who logged in. It imports
// nothing of nodedb. Start reading at pages/main.js.
package console

import (
	"embed"
	"net/http"
)

//go:embed pages
var pages embed.FS

// Serve answers / and /console/{file}.
func Serve(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Security-Policy", "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-cache")
	name := r.PathValue("file")
	if name == "" {
		name = "index.html"
	}
	http.ServeFileFS(w, r, pages, "pages/"+name)
}
