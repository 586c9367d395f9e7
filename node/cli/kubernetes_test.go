package cli

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"testing"
)

func TestOnlyAPodThatIsScaledAwayLeaves(t *testing.T) {
	specs := map[string]string{"my-db": `{"replicas": 3}`, "stopped": `{"replicas": 0}`, "late": `{"replicas": 3, "ordinals": {"start": 5}}`}
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		folder, name := path.Split(r.URL.Path)
		switch {
		case r.Header.Get("Authorization") != "Bearer secret" || folder != "/apis/apps/v1/namespaces/shop/statefulsets/" || name == "other":
			w.WriteHeader(http.StatusForbidden)
		case specs[name] == "":
			w.WriteHeader(http.StatusNotFound)
		default:
			_, _ = fmt.Fprintf(w, `{"spec": %s}`, specs[name])
		}
	}))
	defer server.Close()
	account, ca := t.TempDir(), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	for name, text := range map[string]string{"token": "secret", "namespace": "shop", "ca.crt": string(ca)} {
		if err := os.WriteFile(filepath.Join(account, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]string{
		"my-db-2": "stays", "my-db-3": "leaves", "stopped-0": "stays", "deleted-4": "stays", "late-7": "stays", "late-8": "leaves",
		"other-1": "fails", "laptop": "fails",
	} {
		got := "stays"
		if leaves, err := (pod{name, account, server.Listener.Addr().String()}).isScaledDown(t.Context()); err != nil {
			got = "fails"
		} else if leaves {
			got = "leaves"
		}
		if got != want {
			t.Errorf("%s %s, want: %s", name, got, want)
		}
	}
}
