package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/query/wire"
)

// clientsDynamoDBPort is the port that the programs in clients/dynamodb-* connect to.
const clientsDynamoDBPort = "18000"

// forDynamoDB makes a client one of DynamoDB's. It gets explicit keys, and looks for none in files or at a metadata service.
func forDynamoDB(c client) client {
	checks, err := filepath.Abs("clients")
	if err != nil {
		panic(err)
	}
	c.folder, c.flags = c.name, map[string]string{"dynamodb-port": clientsDynamoDBPort}
	c.env = []string{
		"PYTHONPATH=" + filepath.Join(checks, "python"), "NODE_PATH=" + filepath.Join(checks, "node"),
		"AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test", "AWS_REGION=us-east-1", "AWS_DEFAULT_REGION=us-east-1",
		"AWS_EC2_METADATA_DISABLED=true", "AWS_CONFIG_FILE=" + os.DevNull, "AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull,
	}
	return c
}

func dynamoDBPython() client { return forDynamoDB(python("dynamodb-python", "suite.py")) }

func dynamoDBNode() client {
	return forDynamoDB(client{
		name: "dynamodb-node", tools: []string{"node", "npm"}, pins: []string{"package-lock.json"},
		install: [][]string{{"npm", "ci", "--silent", "--ignore-scripts", "--no-audit", "--no-fund"}},
		run:     []string{"node", "{dir}/suite.js"},
	})
}

func dynamoDBGo() client {
	return forDynamoDB(client{
		name: "dynamodb-go", tools: []string{"go"}, pins: []string{"go.sum"},
		install: [][]string{{"go", "mod", "download"}},
		build:   [][]string{{"go", "test", "-c", "-o", "suite"}},
		run:     []string{"{dir}/suite"},
	})
}

// Where the replicas of an index disagree, the coordinator reads the items from the table.
func TestAnItemIndexIsReadThroughANodeThatMissedWrites(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, map[string]string{"dynamodb-port": clientsDynamoDBPort, "max-hint-window": "1ms"})
	start(t, c, c.Nodes...)
	web := &http.Client{Transport: new(http.Transport)}
	defer web.CloseIdleConnections()
	send := func(via, least int, operation, members string) {
		t.Helper()
		if err := askDynamoDB(web, c.Nodes[via].IP, least, operation, `{"TableName":"items",`+members+"}"); err != nil {
			t.Fatal(err)
		}
	}
	const (
		keys   = `"KeySchema":[{"AttributeName":%q,"KeyType":"HASH"},{"AttributeName":%q,"KeyType":"RANGE"}]`
		create = `"BillingMode":"PAY_PER_REQUEST",` + keys + `,"GlobalSecondaryIndexes":[{"IndexName":"inverse",` + keys +
			`,"Projection":{"ProjectionType":"ALL"}}],` +
			`"AttributeDefinitions":[{"AttributeName":"p","AttributeType":"N"},{"AttributeName":"c","AttributeType":"S"}]`
		put   = `"Item":{"p":{"N":"100"},"c":{"S":"a"},"v":{"N":"0"}}`
		query = `"IndexName":"inverse","KeyConditionExpression":"c = :c","FilterExpression":"attribute_exists(v)",` +
			`"ExpressionAttributeValues":{":c":{"S":"a"}}`
		found = `{"Count":1,"ScannedCount":1,"Items":[{"c":{"S":"a"},"p":{"N":"100"},"v":{"N":"0"}}]}`
	)
	send(0, 0, "CreateTable", fmt.Sprintf(create, "p", "c", "c", "p"))
	if err := c.Nodes[2].Kill(); err != nil {
		t.Fatal(err)
	}
	send(0, 0, "PutItem", put)
	start(t, c, c.Nodes[2])
	send(2, len(found), "Query", query)
}

func TestItemsAreReadInADatacenterWithoutReplicas(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, map[string]string{"dynamodb-port": clientsDynamoDBPort})
	west := c.Nodes[1]
	west.Flags = map[string]string{"datacenter": "west"}
	start(t, c, c.Nodes...)
	exec1(t, dial(t, west), "CREATE KEYSPACE dynamo WITH replication = {'class': 'NetworkTopologyStrategy', 'datacenter1': 1}")
	web := &http.Client{Transport: new(http.Transport)}
	defer web.CloseIdleConnections()
	send := func(least int, operation, members string) {
		t.Helper()
		if err := askDynamoDB(web, west.IP, least, operation, `{"TableName":"items",`+members+"}"); err != nil {
			t.Error(err)
		}
	}
	value := strings.Repeat("x", 1000)
	send(0, "CreateTable", `"BillingMode":"PAY_PER_REQUEST","KeySchema":[{"AttributeName":"p","KeyType":"HASH"}],`+
		`"AttributeDefinitions":[{"AttributeName":"p","AttributeType":"S"}]`)
	send(0, "PutItem", `"Item":{"p":{"S":"a"},"v":{"S":"`+value+`"}}`)
	send(len(value), "GetItem", `"Key":{"p":{"S":"a"}}`)
	send(len(value), "Query", `"KeyConditionExpression":"p = :p","ExpressionAttributeValues":{":p":{"S":"a"}}`)
	send(len(value), "Scan", `"Limit":10`)
}

// itemRequests is the number of reads in each turn, and four times that of the writes.
const itemRequests = 20_000

// BenchmarkItemCost compares a node's CPU time for GetItem and PutItem of 1 KB with that for the same read and LWT in CQL.
// Each connection has one request in flight, since HTTP/1.1 allows no more. The node has no logins, so it verifies no
// signature, but the requests have an SDK's headers.
func BenchmarkItemCost(b *testing.B) {
	const connections, keys = 16, 1000
	c := newCluster(b, 1, map[string]string{"dynamodb-port": clientsDynamoDBPort})
	start(b, c, c.Nodes...)
	web := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: connections}}
	defer web.CloseIdleConnections()
	send := func(least int, operation, format string, args ...any) error {
		return askDynamoDB(web, c.Nodes[0].IP, least, operation, `{"TableName":"items",`+fmt.Sprintf(format, args...)+"}")
	}
	must := func(err error) {
		if b.Helper(); err != nil {
			b.Fatal(err)
		}
	}
	must(send(0, "CreateTable", `"BillingMode":"PAY_PER_REQUEST","KeySchema":[{"AttributeName":"id","KeyType":"HASH"}],`+
		`"AttributeDefinitions":[{"AttributeName":"id","AttributeType":"S"}]`))
	var drivers [connections]*wire.Client
	for i := range drivers {
		driver, err := wire.Dial(b.Context(), c.Nodes[0].Endpoint("native_transport_port"), wire.ClientOptions{})
		must(err)
		defer func() { _ = driver.Close() }()
		drivers[i] = driver
	}
	_, err := drivers[0].Query(b.Context(), "CREATE TABLE dynamo.plain (id text PRIMARY KEY, n text, body text)", nil)
	must(err)
	execute := func(statement string, level uint16, values func(i int) [][]byte) func(int, int) error {
		p, err := drivers[0].Prepare(b.Context(), statement)
		must(err)
		return func(connection, i int) error {
			_, err := drivers[connection].Execute(b.Context(), p, &wire.Params{Consistency: level, Values: values(i)})
			return err
		}
	}
	cost := func(count int, request func(connection, i int) error) float64 {
		before := counter(b, c, "process_cpu_seconds_total")
		var all errgroup.Group
		for connection := range connections {
			all.Go(func() (err error) {
				for i := connection; i < count && err == nil; i += connections {
					err = request(connection, i)
				}
				return err
			})
		}
		must(all.Wait())
		return (counter(b, c, "process_cpu_seconds_total") - before) / float64(count) * 1e6
	}
	const quorum, localOne = 4, 10
	reads, writes := itemRequests, max(itemRequests/4, 2*keys) // so each write of a key has another n than the last
	body, id := strings.Repeat("0123456789", 100), func(i int) []byte { return fmt.Append(nil, i%keys) }
	row := func(i int) [][]byte { return [][]byte{fmt.Append(nil, i), []byte(body), id(i)} }
	lwt := execute("UPDATE dynamo.plain SET n = ?, body = ? WHERE id = ? IF n != ''", quorum, row)
	put := func(_, i int) error {
		return send(0, "PutItem", `"Item":{"id":{"S":"%s"},"n":{"N":"%d"},"body":{"S":%q}}`, id(i), i, body)
	}
	read := execute("SELECT * FROM dynamo.plain WHERE id = ?", localOne, func(i int) [][]byte { return [][]byte{id(i)} })
	get := func(_, i int) error { return send(len(body), "GetItem", `"Key":{"id":{"S":"%s"}}`, id(i)) }
	compareCosts(b, "PutItem", "LWT", func() float64 { return cost(writes, put) }, func() float64 { return cost(writes, lwt) })
	filled, err := drivers[0].Query(b.Context(), "SELECT body FROM dynamo.plain WHERE body > '' ALLOW FILTERING", nil)
	if must(err); filled.RowCount != keys {
		b.Fatalf("the LWTs have written %d rows", filled.RowCount)
	}
	compareCosts(b, "GetItem", "SELECT", func() float64 { return cost(reads, get) }, func() float64 { return cost(reads, read) })
}

// compareCosts lets two kinds of request take turns, and compares their medians. So neither pays alone for cold caches,
// or for what earlier writes have left to do.
func compareCosts(b *testing.B, name, otherName string, cost, otherCost func() float64) {
	var own, other [5]float64
	for i := range own {
		other[i], own[i] = otherCost(), cost()
	}
	b.Logf("%s %.1f µs, %s %.1f µs", name, own, otherName, other)
	slices.Sort(own[:])
	slices.Sort(other[:])
	ratio := own[len(own)/2] / other[len(other)/2]
	b.ReportMetric(ratio, name+"-cpu-ratio")
	if b.Logf("%s: %.2f times", name, ratio); ratio > 2 {
		missedTarget(b, "%s costs more than twice the CPU time of the %s", name, otherName)
	}
}

// sdkHeaders are like those that boto3 adds to a request.
var sdkHeaders = http.Header{
	"Accept-Encoding": {"identity"}, "Content-Type": {"application/x-amz-json-1.0"}, "X-Amz-Date": {"20260101T000000Z"},
	"User-Agent":            {"Boto3/1.45.8 md/Botocore#1.45.8 ua/2.1 os/linux#6.1 md/arch#x86_64 lang/python#3.11 cfg/retry-mode#legacy"},
	"Amz-Sdk-Invocation-Id": {"00000000-0000-4000-8000-000000000000"}, "Amz-Sdk-Request": {"attempt=1"},
	"Authorization": {"AWS4-HMAC-SHA256 Credential=any/20260101/us-east-1/dynamodb/aws4_request, " +
		"SignedHeaders=content-type;host;x-amz-date;x-amz-target, Signature=" + strings.Repeat("0", 64)},
}

// askDynamoDB fails unless the response has a least number of bytes.
func askDynamoDB(web *http.Client, ip string, least int, operation, body string) error {
	r, err := http.NewRequest(http.MethodPost, "http://"+ip+":"+clientsDynamoDBPort, strings.NewReader(body))
	if err != nil {
		return err
	}
	r.Header = sdkHeaders.Clone()
	r.Header.Set("X-Amz-Target", "DynamoDB_20120810."+operation)
	answer, err := web.Do(r)
	if err != nil {
		return err
	}
	defer func() { _ = answer.Body.Close() }()
	text, err := io.ReadAll(answer.Body)
	if answer.StatusCode != http.StatusOK || len(text) < least {
		return fmt.Errorf("%s: %s", operation, text)
	}
	return err
}
