package measure

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/query/wire"
)

// itemRequests is the number of reads in each turn, and four times that of the writes.
const itemRequests = 20_000

// BenchmarkItemCost compares a node's CPU time for GetItem and PutItem of 1 KB with that for the same read and LWT in CQL.
// Each connection has one request in flight, since HTTP/1.1 allows no more. The node has no logins, so it verifies no
// signature, but the requests have an SDK's headers.
func BenchmarkItemCost(b *testing.B) {
	const connections, keys = 16, 1000
	c := e2e.NewCluster(b, 1, map[string]string{"dynamodb-port": e2e.DynamoDBPort})
	e2e.Start(b, c, c.Nodes...)
	web := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: connections}}
	defer web.CloseIdleConnections()
	send := func(least int, operation, format string, args ...any) error {
		return e2e.AskDynamoDB(web, c.Nodes[0].IP, least, operation, `{"TableName":"items",`+fmt.Sprintf(format, args...)+"}")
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
		before := e2e.Counter(b, c, "process_cpu_seconds_total")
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
		return (e2e.Counter(b, c, "process_cpu_seconds_total") - before) / float64(count) * 1e6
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
