// Package clients uses real processes through drivers, the shell, the HTTP, S3 and DynamoDB ports, containers and
// applications. Its folders have the drivers' programs. It has tests only. Start reading at TestClients.
package clients

import (
	"testing"

	"github.com/nodedb/nodedb/node/harness/e2e"
)

func TestMain(m *testing.M) { e2e.Main(m) }
