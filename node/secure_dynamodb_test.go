package node_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	signer "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/server/sigv4"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

const (
	itemsKey       = `"TableName":"things","Key":{"p":{"S":"a"}}`
	itemsPut       = `"TableName":"things","Item":{"p":{"S":"b"}}`
	itemsCondition = `,"ConditionExpression":"attribute_exists(secret)"`
	itemsARN       = `"ResourceArn":"arn:aws:dynamodb:r:1:table/things"`
	itemsTable     = `"BillingMode":"PAY_PER_REQUEST","KeySchema":[{"AttributeName":"p","KeyType":"HASH"}],` +
		`"AttributeDefinitions":[{"AttributeName":"p","AttributeType":"S"}]`
)

// whoMayUseItems has the permissions that each request to DynamoDB's API requires, on a table with a mask.
var whoMayUseItems = []struct{ operation, request, needs string }{
	{"ListTables", ``, ""},
	{"DescribeEndpoints", ``, ""},
	{"DescribeTable", `"TableName":"things"`, ""},
	{"DescribeTimeToLive", `"TableName":"things"`, ""},
	{"DescribeContinuousBackups", `"TableName":"things"`, ""},
	{"ListTagsOfResource", itemsARN, ""},
	{"ListStreams", ``, ""},
	{"DescribeStream", `"StreamArn":"STREAM"`, ""},
	{"GetItem", itemsKey, "SELECT UNMASK"},
	{"Query", `"TableName":"things","KeyConditionExpression":"p = :p","ExpressionAttributeValues":{":p":{"S":"a"}}`, "SELECT UNMASK"},
	{"Scan", `"TableName":"things"`, "SELECT UNMASK"},
	{"BatchGetItem", `"RequestItems":{"things":{"Keys":[{"p":{"S":"a"}}]}}`, "SELECT UNMASK"},
	{"TransactGetItems", `"TransactItems":[{"Get":{` + itemsKey + `}}]`, "SELECT UNMASK"},
	{"GetShardIterator", `"StreamArn":"STREAM","ShardId":"SHARD","ShardIteratorType":"LATEST"`, "SELECT UNMASK"},
	{"GetRecords", `"ShardIterator":"STREAM|SHARD|00000000000"`, "SELECT UNMASK"},
	{"TransactWriteItems", `"TransactItems":[{"ConditionCheck":{` + itemsKey + itemsCondition + `}}]`, "SELECT UNMASK"},
	{"TransactWriteItems", `"ClientRequestToken":"t","TransactItems":[{"Put":{` + itemsPut + `}}]`, "MODIFY"},
	{"BatchWriteItem", `"RequestItems":{"things":[{"PutRequest":{` + itemsPut + `}}]}`, "MODIFY"},
	{"PutItem", itemsPut, "MODIFY"},
	{"PutItem", itemsPut + `,"ReturnValues":"ALL_OLD"`, "MODIFY SELECT UNMASK"},
	{"UpdateItem", itemsKey + `,"UpdateExpression":"SET other = secret"`, "MODIFY SELECT UNMASK"},
	{"DeleteItem", itemsKey + itemsCondition, "MODIFY SELECT UNMASK"},
	{"DeleteItem", itemsKey, "MODIFY"},
	{"TagResource", itemsARN + `,"Tags":[{"Key":"k","Value":"v"}]`, "ALTER"},
	{"UntagResource", itemsARN + `,"TagKeys":["k"]`, "ALTER"},
	{"UpdateTimeToLive", `"TableName":"things","TimeToLiveSpecification":{"AttributeName":"t","Enabled":true}`, "ALTER"},
	{"UpdateTable", `"TableName":"things","TableClass":"STANDARD"`, "ALTER"},
	{"CreateTable", `"TableName":"more",` + itemsTable, "CREATE"},
	{"DeleteTable", `"TableName":"things"`, "DROP"},
}

// askDynamoDB sends a request, signed by AWS's SDK unless the key is empty.
func askDynamoDB(t *testing.T, address string, key httpapi.AccessKey, operation, members string) string {
	t.Helper()
	body := "{" + members + "}"
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+at(address, sqlPort), strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("X-Amz-Target", "DynamoDB_20120810."+operation)
	if r.Close = true; key.ID != "" {
		credentials := aws.Credentials{AccessKeyID: key.ID, SecretAccessKey: key.Secret}
		if err := signer.NewSigner().SignHTTP(t.Context(), credentials, r, sigv4.PayloadHash([]byte(body)), "dynamodb", "r", time.Now()); err != nil {
			t.Fatal(err)
		}
	}
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = answer.Body.Close() }()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestWhoMayUseDynamoDB sends each request unsigned, with a wrong secret, with all permissions but a required one, and
// with only the required ones.
func TestWhoMayUseDynamoDB(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const address = "127.66.1.1"
	auditLog := filepath.Join(t.TempDir(), "audit")
	password := secured(t, address, "dynamodb_port", fmt.Sprint(sqlPort), "audit_log", auditLog)
	c, err := wire.Dial(t.Context(), at(address, cqlPort), wire.ClientOptions{User: "admin", Password: password})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	run := func(format string, args ...any) {
		if _, err := c.Query(t.Context(), fmt.Sprintf(format, args...), nil); err != nil {
			t.Fatal(err)
		}
	}
	run("CREATE ROLE ann WITH PASSWORD = 'ann' AND LOGIN = true")
	var admin, ann httpapi.AccessKey
	postAs(t, address, "/v1/access-key", basic("admin", password), &admin)
	postAs(t, address, "/v1/access-key", basic("ann", "ann"), &ann)
	names := createThings(t, address, admin)
	run("ALTER TABLE dynamo.things ALTER item MASKED WITH DEFAULT")
	listed := map[string]bool{}
	for _, row := range whoMayUseItems {
		listed[row.operation] = true
		want := func(key httpapi.AccessKey, refusal string) {
			got := askDynamoDB(t, address, key, row.operation, names.Replace(row.request))
			if !strings.Contains(got, refusal) || refusal == "" && strings.Contains(got, "__type") || row.needs == "" && strings.Contains(got, "ItemCount") {
				t.Errorf("%s {%s} as %q: got %s, want %q", row.operation, row.request, key.ID, got, refusal)
			}
		}
		want(httpapi.AccessKey{}, "MissingAuthenticationTokenException")
		want(httpapi.AccessKey{ID: admin.ID, Secret: ann.Secret}, "InvalidSignatureException")
		for need := range strings.FieldsSeq(row.needs) {
			run("GRANT ALL ON KEYSPACE dynamo TO ann")
			run("REVOKE %s ON KEYSPACE dynamo FROM ann", need)
			want(ann, "AccessDeniedException")
		}
		run("REVOKE ALL ON KEYSPACE dynamo FROM ann")
		for need := range strings.FieldsSeq(row.needs) {
			run("GRANT %s ON KEYSPACE dynamo TO ann", need)
		}
		want(ann, "")
	}
	for _, operation := range dynamoDBOperations(t, address, password) {
		if !listed[operation] {
			t.Errorf("%s is not in whoMayUseItems", operation)
		}
	}
	wantRefusalBeforeBody(t, address)
	const refusedRead = `"role":"ann","category":"QUERY","kind":"GetItem","names":["dynamo.things"],"error":`
	if events, err := os.ReadFile(auditLog); !strings.Contains(string(events), refusedRead) || strings.Contains(string(events), "secret") {
		t.Errorf("the audit log lacks %s, or has an attribute: %v", refusedRead, err)
	}
}

// wantRefusalBeforeBody checks that a stranger cannot make the node keep a large body.
func wantRefusalBeforeBody(t *testing.T, address string) {
	conn, err := net.Dial("tcp", at(address, sqlPort))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	if _, err := io.WriteString(conn, "POST / HTTP/1.1\r\nHost: node\r\nExpect: 100-continue\r\nContent-Length: 16000000\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	if status, err := bufio.NewReader(conn).ReadString('\n'); !strings.HasPrefix(status, "HTTP/1.1 400") {
		t.Errorf("an unsigned request of 16 MB got %q, %v", status, err)
	}
}

// createThings makes the table things, with an item. It returns what replaces STREAM and SHARD in a request.
func createThings(t *testing.T, address string, admin httpapi.AccessKey) *strings.Replacer {
	created := askDynamoDB(t, address, admin, "CreateTable",
		`"TableName":"things","StreamSpecification":{"StreamEnabled":true,"StreamViewType":"NEW_IMAGE"},`+itemsTable)
	var table struct {
		TableDescription struct{ LatestStreamArn string }
	}
	if err := json.Unmarshal([]byte(created), &table); err != nil || table.TableDescription.LatestStreamArn == "" {
		t.Fatal(created, err)
	}
	arn := table.TableDescription.LatestStreamArn
	askDynamoDB(t, address, admin, "PutItem", `"TableName":"things","Item":{"p":{"S":"a"},"secret":{"S":"s"}}`)
	shard := regexp.MustCompile(`shardId-[\w-]+`).FindString(askDynamoDB(t, address, admin, "DescribeStream", `"StreamArn":"`+arn+`"`))
	return strings.NewReplacer("STREAM", arn, "SHARD", shard)
}

// dynamoDBOperations returns all that the node's metrics count.
func dynamoDBOperations(t *testing.T, address, password string) (operations []string) {
	answer, err := http.Get("http://admin:" + password + "@" + at(address, httpPort) + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer http.DefaultClient.CloseIdleConnections()
	defer func() { _ = answer.Body.Close() }()
	text, err := io.ReadAll(answer.Body)
	for _, found := range regexp.MustCompile(`nodedb_dynamodb_requests_total\{action="(\w+)"\} [1-9]?`).FindAllStringSubmatch(string(text), -1) {
		operations = append(operations, found[1])
	}
	if err != nil || len(operations) == 0 {
		t.Fatalf("the metrics name no operation: %v", err)
	}
	return operations
}
