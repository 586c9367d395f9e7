package sim

import (
	"fmt"
	"strings"
	"time"

	"github.com/nodedb/nodedb/node/harness/sim/model"
)

// lineProtocol writes the same series twice in line protocol, to the cluster as the script has left it. The first write
// creates the keyspace and the table, and the second overwrites a field and adds a column. Then the keyspace is dropped.
func (r *productRun) lineProtocol(s productStep) stepOutcome {
	r.withdrawWish()
	r.settle()
	r.heal()
	at := time.Now().UnixNano()
	write := func(fields string) {
		var lines strings.Builder
		for host := range 21 {
			fmt.Fprintf(&lines, "cpu,host=%d "+fields+" %d\n", host, host, at)
		}
		r.insistOnHTTP(r.coordinator(s), "POST /write?db=telegraf&consistency=quorum", lines.String())
	}
	write("a=%di,b=5i")
	if s.text("then") == "restart" {
		r.reboot(r.coordinator(s))
	}
	r.awaitContact()
	write("b=1i,c=%d.5")
	query := map[string]string{"cql": "SELECT sum(a) AS a, sum(b) AS b, sum(c) AS c FROM telegraf.cpu", "consistency": "QUORUM"}
	if body, want := r.insistOnHTTP(r.coordinator(s), "POST /v1/query", query), `{"a":210,"b":21,"c":220.5}`; !strings.Contains(body, want) {
		r.failf("wrong rows", "the points of line protocol gave %s, which lacks %s", body, want)
	}
	return r.ddl(model.Accept, "DROP KEYSPACE telegraf")
}
