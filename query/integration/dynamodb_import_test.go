package integration

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/client/migrate"
	"github.com/nodedb/nodedb/query/client/session"
)

func TestImportKeepsItemsAndTheirTypes(t *testing.T) {
	from := startDynamoDB(t)
	to := startNode(t)
	const item = `{"p":{"S":"1"},"b":{"B":"AQI="},"ss":{"SS":["a","b\u0000"]},"ns":{"NS":["1","2.5"]},"zero":{"S":"\\\u0000"},` +
		`"m":{"M":{"B":{"L":[{"BS":["AA==","AQ=="]},{"L":[]},{"S":"AQI="},{"NULL":true},{"BOOL":false}]}}}}`
	from.create("fresh", "S", "", `,"StreamSpecification":{"StreamEnabled":true,"StreamViewType":"KEYS_ONLY"}`)
	from.create("existing", "S", "", "")
	to.create("existing", "S", "", "")
	for _, table := range []string{"fresh", "existing"} {
		from.do(nil, "PutItem", `{"TableName":%q,"Item":%s}`, table, item)
	}
	from.Exec(`CREATE TABLE dynamo.plain (k int PRIMARY KEY, doc json, other json);
		INSERT INTO dynamo.plain (k, doc) SELECT 1, item -> 'ss' FROM dynamo.fresh;
		INSERT INTO dynamo.plain (k, doc) VALUES (2, '{"B": 1.0, "x": {"B": 1e30}}');`)
	run := func(verify bool) migrate.Summary {
		t.Helper()
		summary, err := migrate.Run(t.Context(), migrate.Options{
			From: session.Options{Hosts: from.Hosts()}, To: session.Options{Hosts: to.Hosts()}, Verify: verify,
		})
		if err != nil || summary.Rejected > 0 {
			t.Fatalf("%+v, %v", summary, err)
		}
		return summary
	}
	same := func() {
		t.Helper()
		for _, table := range []string{"fresh", "existing"} {
			request := fmt.Sprintf(`{"TableName":%q,"Key":{"p":{"S":"1"}}}`, table)
			_, want := from.try("GetItem", request)
			if _, got := to.try("GetItem", request); !bytes.Equal(got, want) || !bytes.Contains(got, []byte(`"SS"`)) {
				t.Errorf("%s: got %s, want %s", table, got, want)
			}
		}
		if summary := run(true); summary.Different > 0 {
			t.Errorf("%+v", summary)
		}
	}
	if notes := fmt.Sprint(run(false).Notes); !strings.Contains(notes, "skipped its stream") {
		t.Errorf("the notes are %s", notes)
	}
	same()
	const plain = "SELECT k, doc::text, to_dynamodb_json(doc) FROM dynamo.plain p ORDER BY k"
	if got, want := to.statement(plain), from.statement(plain); !bytes.Equal(got, want) || !bytes.Contains(got, []byte("SS")) {
		t.Errorf("got %s, want %s", got, want)
	}

	// The same text at the same timestamp differs only in its types. A further import repairs that.
	from.Exec("TRUNCATE dynamo.plain; INSERT INTO dynamo.plain (k, doc) SELECT 3, item -> 'ns' FROM dynamo.fresh;")
	written := strings.Trim(string(from.statement("SELECT writetime(doc) AS w FROM dynamo.plain")), `[]{}"w:`)
	to.Exec("TRUNCATE dynamo.plain; INSERT INTO dynamo.plain (k, doc) VALUES (3, '[1, 2.5]') USING TIMESTAMP " + written)
	if summary := run(true); summary.Different != 1 || !strings.Contains(fmt.Sprint(summary.Examples), `"NS"`) {
		t.Errorf("%+v", summary)
	}
	run(false)
	same()
}
