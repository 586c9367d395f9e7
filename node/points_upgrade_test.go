package node

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/server/ingest"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// upgrading is a cluster in which a member runs a release without series tables.
type upgrading struct{ *cluster }

func (upgrading) ProtocolVersion() byte { return 12 }

func (upgrading) ChangeSchema(context.Context, *schema.Change) (schema.Target, string, error) {
	return schema.Target{}, "", &schema.Error{Kind: schema.ErrInvalid, Msg: "Upgrade these nodes first"}
}

// Senders keep their points until the upgrade is finished, because they retry after 503.
func TestPointsWaitForTheUpgrade(t *testing.T) {
	var o query.Options
	o.Exec.Guardrails = new(config.Default().Guardrails)
	service := ingest.New(ingest.Options{Engine: query.NewEngine(upgrading{startAlone(t).cluster}, o), Now: time.Now})
	w, err := service.Begin(t.Context(), &query.Session{}, ingest.Target{Keyspace: "k", Level: consistency.One, Unit: time.Nanosecond})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	if err := w.AddLines([]byte("cpu v=1"), time.Nanosecond); err != nil {
		t.Fatal(err)
	}
	res, err := w.Commit()
	if err == nil || ingest.Status(err) != http.StatusServiceUnavailable || !strings.Contains(err.Error(), "Upgrade these nodes first") {
		t.Errorf("%+v, %v; want the status 503", res, err)
	}
}
