package integration

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// server is a node in memory with its port for DynamoDB's API.
type server struct {
	*nodetest.Cluster
	t        testing.TB
	client   *http.Client
	endpoint string
}

var (
	firstPort = loopback.Ports()
	ports     atomic.Int64
)

func startDynamoDB(t *testing.T) *server {
	t.Parallel()
	return startNode(t)
}

// startNode is start for a test that is parallel already.
func startNode(t *testing.T) *server {
	port := fmt.Sprint(firstPort + int(ports.Add(1))%loopback.BlockSize)
	client := &http.Client{Transport: new(http.Transport)}
	s := &server{nodetest.Start(t, nodetest.Setting("dynamodb_port", port)), t, client, "http://127.0.0.1:" + port}
	t.Cleanup(client.CloseIdleConnections)
	return s
}

func (s *server) post(url, body string, headers ...string) (status int, response []byte) {
	r, err := http.NewRequest(http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		s.t.Error(err)
		return 0, nil
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	r.Host = r.Header.Get("Host")
	answer, err := s.client.Do(r)
	if err != nil {
		s.t.Error(err)
		return 0, nil
	}
	defer func() { _ = answer.Body.Close() }()
	if response, err = io.ReadAll(answer.Body); err != nil {
		s.t.Error(err)
	}
	return answer.StatusCode, response
}

func (s *server) try(operation, body string) (status int, response []byte) {
	return s.post(s.endpoint, body, "X-Amz-Target", "DynamoDB_20120810."+operation)
}

// do sends a request that has to succeed, and decodes the response unless into is nil.
func (s *server) do(into any, operation, format string, args ...any) {
	s.t.Helper()
	status, response := s.try(operation, fmt.Sprintf(format, args...))
	if status != http.StatusOK || into != nil && json.Unmarshal(response, into) != nil {
		s.t.Errorf("%s %.300s: %d %.300s", operation, fmt.Sprintf(format, args...), status, response)
	}
}

// create makes a table with the keys p and, unless its type is "", c.
func (s *server) create(name, partitionType, sortType, more string) {
	key, defined := `{"AttributeName":"p","KeyType":"HASH"}`, `{"AttributeName":"p","AttributeType":"`+partitionType+`"}`
	if sortType != "" {
		key += `,{"AttributeName":"c","KeyType":"RANGE"}`
		defined += `,{"AttributeName":"c","AttributeType":"` + sortType + `"}`
	}
	s.do(nil, "CreateTable", `{"TableName":%q,"BillingMode":"PAY_PER_REQUEST","KeySchema":[%s],"AttributeDefinitions":[%s]%s}`,
		name, key, defined, more)
}

// records disables a table's stream, and returns all its records. Those of one partition are in order.
func (s *server) records(table string) (records []json.RawMessage) {
	var disabled struct {
		TableDescription struct{ LatestStreamArn string }
	}
	s.do(&disabled, "UpdateTable", `{"TableName":%q,"StreamSpecification":{"StreamEnabled":false}}`, table)
	for _, iterator := range s.iterators(disabled.TableDescription.LatestStreamArn) {
		for iterator != "" {
			var page recordsPage
			s.do(&page, "GetRecords", `{"ShardIterator":%q,"Limit":3}`, iterator)
			records, iterator = append(records, page.Records...), page.NextShardIterator
		}
	}
	return records
}

type recordsPage struct {
	Records           []json.RawMessage
	NextShardIterator string
}

// iterators returns the trim horizon of each shard of a stream.
func (s *server) iterators(arn string) (iterators []string) {
	var described struct {
		StreamDescription struct{ Shards []struct{ ShardID string } }
	}
	s.do(&described, "DescribeStream", `{"StreamArn":%q}`, arn)
	for _, shard := range described.StreamDescription.Shards {
		var first struct{ ShardIterator string }
		s.do(&first, "GetShardIterator", `{"StreamArn":%q,"ShardId":%q,"ShardIteratorType":"TRIM_HORIZON"}`, arn, shard.ShardID)
		iterators = append(iterators, first.ShardIterator)
	}
	return iterators
}

// varying matches what differs from run to run.
var varying = regexp.MustCompile(`("(?:\w*DateTime|TableId|LatestStream\w+|SequenceNumber|eventID|created|revision|began|ended)\\?":)("[^"]*"|[\d.]+)`)

// TestTranscripts replays testdata/dynamodb. A command is an operation with its request as the input, or one of:
//
//	create NAME TYPE [TYPE]   see server.create; the input has further members
//	cql                       a statement
//	records NAME              see server.records
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata/dynamodb", func(t *testing.T, path string) {
		s := startDynamoDB(t)
		datadriven.RunTest(t, path, func(_ *testing.T, d *datadriven.TestData) string {
			args := []string{"", "", ""}
			for i, arg := range d.CmdArgs {
				args[i] = arg.Key
			}
			var response []byte
			switch d.Cmd {
			case "create":
				s.create(args[0], args[1], args[2], d.Input)
			case "cql":
				response = s.statement(d.Input)
			case "records":
				for _, record := range s.records(args[0]) {
					response = append(append(response, record...), '\n')
				}
			default:
				_, response = s.try(d.Cmd, d.Input)
			}
			response = bytes.ReplaceAll(response, []byte("com.amazonaws.dynamodb.v20120810#"), nil)
			return string(varying.ReplaceAll(response, []byte("$1…")))
		})
	})
}

// statement returns the rows of a statement, or its error.
func (s *server) statement(text string) []byte {
	request, _ := json.Marshal(map[string]string{"cql": text, "language": "sql"}) // strings
	_, response := s.post(s.URL()+"/v1/query", string(request), "Content-Type", "application/json")
	var result struct {
		Rows   json.RawMessage
		Detail string
	}
	if err := json.Unmarshal(response, &result); err != nil {
		s.t.Errorf("%s: %v", response, err)
	}
	return append(result.Rows, result.Detail...)
}

func TestBadRequestsAreRefusedAndWriteNothing(t *testing.T) {
	s := startDynamoDB(t)
	s.create("things", "S", "", "")
	const target, put = "X-Amz-Target", `{"TableName":"things","Item":{"p":{"S":"a"},"v":%s}}`
	good := fmt.Sprintf(put, `{"S":""}`)
	for name, c := range map[string]struct {
		body    string
		headers []string
		status  int
	}{
		"a large item":        {fmt.Sprintf(put, `{"S":"`+strings.Repeat("x", 400<<10-2)+`"}`), nil, 400},
		"a deep item":         {fmt.Sprintf(put, strings.Repeat(`{"L":[`, 100_000)+strings.Repeat(`]}`, 100_000)), nil, 400},
		"half a character":    {fmt.Sprintf(put, `{"S":"\ud83d"}`), nil, 400},
		"half a request":      {good[:len(good)-1], nil, 400},
		"a damaged gzip":      {good, []string{"Content-Encoding", "gzip"}, 500},
		"another site's name": {good, []string{"Host", "pages.example.com"}, 400},
		"a form of a page":    {good, []string{target, ""}, 400},
	} {
		status, response := s.post(s.endpoint, c.body, append([]string{target, "DynamoDB_20120810.PutItem"}, c.headers...)...)
		if status != c.status || !bytes.Contains(response, []byte(`"__type"`)) {
			t.Errorf("%s: %d %.200s", name, status, response)
		}
	}
	var all struct{ Count int }
	if s.do(&all, "Scan", `{"TableName":"things"}`); all.Count != 0 {
		t.Errorf("%d items were written", all.Count)
	}
	s.do(nil, "PutItem", put, `{"S":"`+strings.Repeat("x", 400<<10-3)+`"}`)
}

// A write that changes no attribute must still end a TTL that CQL gave the row, or the item would vanish after it.
func TestAWriteEndsTheTTLOfItsRow(t *testing.T) {
	s := startDynamoDB(t)
	s.create("things", "S", "", "")
	s.Exec(`INSERT INTO dynamo.things (pk, item) VALUES ('a', '{"p": "a"}') USING TTL 3600`)
	s.do(nil, "PutItem", `{"TableName":"things","Item":{"p":{"S":"a"}}}`)
	_, got := s.post(s.URL()+"/v1/query", `{"cql": "SELECT ttl(item) AS t FROM dynamo.things"}`, "Content-Type", "application/json")
	if !bytes.Contains(got, []byte(`[{"t":null}]`)) {
		t.Errorf("after PutItem: %s", got)
	}
}

// An item of 400 KB can have 17 MB of text.
func TestABatchEndsWhenItsTextIsLong(t *testing.T) {
	s := startDynamoDB(t)
	s.create("things", "S", "", "")
	for _, key := range []string{"a", "b", "c", "d"} {
		s.Exec(fmt.Sprintf(`INSERT INTO dynamo.things (pk, item) VALUES ('%s', '{"l": [1%s]}')`, key, strings.Repeat(",1e999", 12_000)))
	}
	_, got := s.post(s.endpoint, `{"RequestItems":{"things":{"Keys":[{"p":{"S":"a"}},{"p":{"S":"b"}},{"p":{"S":"c"}},{"p":{"S":"d"}}]}}}`,
		"X-Amz-Target", "DynamoDB_20120810.BatchGetItem", "Accept-Encoding", "identity")
	if !bytes.HasSuffix(got, []byte(`"UnprocessedKeys":{"things":{"Keys":[{"p":{"S":"d"}}]}}}`)) {
		t.Errorf("the response has %d bytes, and ends with %s", len(got), got[max(0, len(got)-100):])
	}
}

func TestAnIndexPageCountsProjectedBytes(t *testing.T) {
	s := startDynamoDB(t)
	s.create("things", "S", "S", `,"GlobalSecondaryIndexes":[{"IndexName":"by_c","KeySchema":[{"AttributeName":"c","KeyType":"HASH"}],`+
		`"Projection":{"ProjectionType":"KEYS_ONLY"}}]`)
	for i := range 8 {
		s.do(nil, "PutItem", `{"TableName":"things","Item":{"p":{"S":"%d"},"c":{"S":"x"},"v":{"S":%q}}}`, i, strings.Repeat("v", 300_000))
	}
	var page struct {
		Count            int
		ConsumedCapacity struct{ CapacityUnits float64 }
	}
	if s.do(&page, "Scan", `{"TableName":"things","IndexName":"by_c","ReturnConsumedCapacity":"TOTAL"}`); page.Count != 8 ||
		page.ConsumedCapacity.CapacityUnits != 0.5 {
		t.Errorf("a page of the index: %+v", page)
	}
	if s.do(&page, "Scan", `{"TableName":"things"}`); page.Count != 4 {
		t.Errorf("a page of the table: %+v", page)
	}
	s.do(&page, "Scan", `{"TableName":"things","IndexName":"by_c","Select":"COUNT","FilterExpression":"p < :p",`+
		`"ExpressionAttributeValues":{":p":{"S":"3"}}}`)
	if page.Count != 3 {
		t.Errorf("a count with a filter: %+v", page)
	}
}

// A restore under another name creates a table in this way. ListTables shows it, so other requests have to find it.
func TestATableWithAShortNameCanBeUsed(t *testing.T) {
	s := startDynamoDB(t)
	s.create("things", "S", "", "")
	s.Exec(`CREATE TABLE dynamo.t2 (pk text PRIMARY KEY, item json)
		WITH dynamodb = '{"version": 1, "key": [{"name": "p", "type": "S"}]}'`)
	for _, operation := range []string{"DescribeTable", "Scan", "DeleteTable"} {
		s.do(nil, operation, `{"TableName":"t2"}`)
	}
}

// A change log's reader returns an empty page before each large change.
func TestAnEnabledStreamGetsPastLargeItems(t *testing.T) {
	testscale.Require(t, testscale.CI)
	s := startDynamoDB(t)
	s.create("things", "N", "", `,"StreamSpecification":{"StreamEnabled":true,"StreamViewType":"KEYS_ONLY"}`)
	const items = 6 // more than the shards, so that a shard has several changes of the transaction
	var puts []string
	for i := range items {
		const put = `{"TableName":"things","Item":{"p":{"N":"%d"},"v":{"B":%q}}}`
		s.do(nil, "PutItem", put, i, strings.Repeat("AAAA", 135_000))
		puts = append(puts, fmt.Sprintf(`{"Put":`+put+`}`, i, strings.Repeat("BBBB", 135_000)))
	}
	s.do(nil, "TransactWriteItems", `{"TransactItems":[%s]}`, strings.Join(puts, ","))
	var described struct {
		Table struct{ LatestStreamArn string }
	}
	s.do(&described, "DescribeTable", `{"TableName":"things"}`)
	iterators := s.iterators(described.Table.LatestStreamArn)
	for count, begun := 0, time.Now(); count != 2*items; { // GetRecords waits if it has no record
		if time.Since(begun) > 20*time.Second {
			t.Fatalf("the stream has given %d of %d records", count, 2*items)
		}
		for i, iterator := range iterators {
			var page recordsPage
			s.do(&page, "GetRecords", `{"ShardIterator":%q}`, iterator)
			count += len(page.Records)
			iterators[i] = page.NextShardIterator
		}
	}
}

func TestALargeTransactionGetsAdviceThatItsClientCanFollow(t *testing.T) {
	testscale.Require(t, testscale.CI)
	s := startDynamoDB(t)
	s.create("things", "N", "", "")
	var keys []string
	for i := range 45 {
		s.do(nil, "PutItem", `{"TableName":"things","Item":{"p":{"N":"%d"},"v":{"S":%q}}}`, i, strings.Repeat("x", 400_000))
		keys = append(keys, fmt.Sprintf(`{"ACTION":{"TableName":"things","Key":{"p":{"N":"%d"}}}}`, i))
	}
	for operation, action := range map[string]string{"TransactWriteItems": "Delete", "TransactGetItems": "Get"} {
		_, response := s.try(operation, `{"TransactItems":[`+strings.ReplaceAll(strings.Join(keys, ","), "ACTION", action)+`]}`)
		if !regexp.MustCompile(`ValidationException.*exceeds the limit.*: send fewer items in one request"`).Match(response) {
			t.Errorf("%s: %.300s", operation, response)
		}
	}
}

func TestATableThatAViewReadsIsNotDeleted(t *testing.T) {
	s := startDynamoDB(t)
	s.Exec("CREATE SCHEMA dynamo")
	s.create("things", "S", "", "")
	s.Exec("CREATE VIEW dynamo.v AS SELECT pk FROM dynamo.things")
	if status, response := s.try("DeleteTable", `{"TableName":"things"}`); !strings.Contains(string(response), "view dynamo.v depends") {
		t.Errorf("%d %s", status, response)
	}
	s.Exec("DROP VIEW dynamo.v")
	s.do(nil, "DeleteTable", `{"TableName":"things"}`)
}

// An archive or a consumer may follow the log that a stream began.
func TestTheLogOutlastsTheLastStream(t *testing.T) {
	testscale.Require(t, testscale.CI)
	s := startDynamoDB(t)
	s.create("things", "N", "N", `,"StreamSpecification":{"StreamEnabled":true,"StreamViewType":"KEYS_ONLY"}`)
	s.statement(`ALTER TABLE dynamo.things WITH dynamodb = '{"version":1,"key":[{"name":"p","type":"N"},{"name":"c","type":"N"}],` +
		`"streams":[{"view":"KEYS_ONLY","began":1,"ended":2,"first":true}],"owns_log":true}'`)
	poll, end := time.NewTicker(50*time.Millisecond), time.Now().Add(time.Minute)
	defer poll.Stop()
	described := s.statement("DESCRIBE TABLE dynamo.things")
	for ; bytes.Contains(described, []byte("KEYS_ONLY")) && time.Now().Before(end); <-poll.C {
		described = s.statement("DESCRIBE TABLE dynamo.things")
	}
	if bytes.Contains(described, []byte("KEYS_ONLY")) || !bytes.Contains(described, []byte("'enabled': 'true'")) {
		t.Errorf("after its stream has expired, the table is %s", described)
	}
}
