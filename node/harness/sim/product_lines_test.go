package sim

import (
	"fmt"
	"net/http"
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
	r.readAsWebPage(r.coordinator(s))
	return r.ddl(model.Accept, "DROP KEYSPACE telegraf")
}

// webOrigin is in the http_allowed_origins of every node.
const webOrigin = "https://app.example.com"

// readAsWebPage streams the points of lineProtocol to another origin, with parameters that only JSON gives a type.
func (r *productRun) readAsWebPage(via int) {
	query := map[string]any{
		"cql":    "SELECT a FROM telegraf.cpu WHERE a > 18 AND $1 < $2 ORDER BY a",
		"params": []int{9, 10}, "consistency": "QUORUM", "page_size": 1, "bigints_as_strings": true,
	}
	for _, format := range []struct{ accept, want string }{
		{"text/csv", "a\r\n19\r\n20\r\n"},
		{"application/x-ndjson", `{"a":"19"}` + "\n" + `{"a":"20"}` + "\n"},
	} {
		request := withHeader{query, http.Header{"Accept": {format.accept}, "Origin": {webOrigin}}}
		if got := r.insistOnHTTP(via, "POST /v1/query", request); got != format.want {
			r.failf("wrong rows", "the points as %s are %q, want %q", format.accept, got, format.want)
		}
	}
}
