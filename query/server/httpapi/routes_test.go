package httpapi_test

import (
	"slices"
	"testing"

	"github.com/nodedb/nodedb/node/admin"
	"github.com/nodedb/nodedb/query/server/httpapi"
)

func TestEveryRouteReadsEverySpelling(t *testing.T) {
	logins := append(httpapi.AccessKeys{}.Routes(), httpapi.TokenRoute(nil, nil))
	httpapi.CheckSpellings(t, slices.Concat(new(admin.API).Routes(), logins))
}
