package e2e

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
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

var itemRequests = flag.Int("item-requests", 0, "requests of each kind in TestItemCost; 0: skip it")

// TestItemCost compares a node's CPU time for GetItem and PutItem of 1 KB with that for the same read and LWT in CQL.
// Each connection has one request in flight, since HTTP/1.1 allows no more.
func TestItemCost(t *testing.T) {
	if *itemRequests == 0 {
		t.Skip("a measurement: run it with -item-requests 40000")
	}
	const connections, keys = 16, 1000
	c := newCluster(t, 1, map[string]string{"dynamodb-port": clientsDynamoDBPort})
	start(t, c, c.Nodes...)
	web := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: connections}}
	defer web.CloseIdleConnections()
	send := func(operation, format string, args ...any) error {
		return askDynamoDB(web, c.Nodes[0].IP, operation, `{"TableName":"items",`+fmt.Sprintf(format, args...)+"}")
	}
	must := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	must(send("CreateTable", `"BillingMode":"PAY_PER_REQUEST","KeySchema":[{"AttributeName":"id","KeyType":"HASH"}],`+
		`"AttributeDefinitions":[{"AttributeName":"id","AttributeType":"S"}]`))
	var drivers [connections]*wire.Client
	for i := range drivers {
		driver, err := wire.Dial(t.Context(), c.Nodes[0].Endpoint("native_transport_port"), wire.ClientOptions{})
		must(err)
		defer func() { _ = driver.Close() }()
		drivers[i] = driver
	}
	_, err := drivers[0].Query(t.Context(), "CREATE TABLE dynamo.plain (id text PRIMARY KEY, n text, body text)", nil)
	must(err)
	execute := func(statement string, level uint16, values func(i int) [][]byte) func(int, int) error {
		p, err := drivers[0].Prepare(t.Context(), statement)
		must(err)
		return func(connection, i int) error {
			_, err := drivers[connection].Execute(t.Context(), p, &wire.Params{Consistency: level, Values: values(i)})
			return err
		}
	}
	cost := func(request func(connection, i int) error) float64 {
		before := counter(t, c, "process_cpu_seconds_total")
		var all errgroup.Group
		for connection := range connections {
			all.Go(func() (err error) {
				for i := connection; i < *itemRequests && err == nil; i += connections {
					err = request(connection, i)
				}
				return err
			})
		}
		must(all.Wait())
		return (counter(t, c, "process_cpu_seconds_total") - before) / float64(*itemRequests) * 1e6
	}
	const quorum, localOne = 4, 10
	body, id := strings.Repeat("0123456789", 100), func(i int) []byte { return fmt.Append(nil, i%keys) }
	row := func(i int) [][]byte { return [][]byte{fmt.Append(nil, i), []byte(body), id(i)} }
	lwt := cost(execute("UPDATE dynamo.plain SET n = ?, body = ? WHERE id = ? IF n != ''", quorum, row))
	put := cost(func(_, i int) error {
		return send("PutItem", `"Item":{"id":{"S":"%s"},"n":{"N":"%d"},"body":{"S":%q}}`, id(i), i, body)
	})
	read := cost(execute("SELECT * FROM dynamo.plain WHERE id = ?", localOne, func(i int) [][]byte { return [][]byte{id(i)} }))
	get := cost(func(_, i int) error { return send("GetItem", `"Key":{"id":{"S":"%s"}}`, id(i)) })
	t.Logf("PutItem %.0f µs, LWT %.0f µs: %.2f times", put, lwt, put/lwt)
	t.Logf("GetItem %.1f µs, SELECT %.1f µs: %.2f times", get, read, get/read)
}

func askDynamoDB(web *http.Client, ip, operation, body string) error {
	r, err := http.NewRequest(http.MethodPost, "http://"+ip+":"+clientsDynamoDBPort, strings.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("X-Amz-Target", "DynamoDB_20120810."+operation)
	answer, err := web.Do(r)
	if err != nil {
		return err
	}
	defer func() { _ = answer.Body.Close() }()
	text, err := io.ReadAll(answer.Body)
	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", operation, text)
	}
	return err
}
