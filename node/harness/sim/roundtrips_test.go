package sim

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// linkRoundTrip is so long that all local work of a request takes less.
const linkRoundTrip = 200 * time.Millisecond

// tellOfTwoRegions runs a story on the machines 1 to 3 and 4 to 6, with a bucket and an item table with a global index.
func tellOfTwoRegions(t *testing.T, events func(topologyStory)) {
	tellTopology(t, "a a a b b b", 0, "'a': 3, 'b': 3", func(s topologyStory) {
		for _, m := range s.machines {
			s.settings[m.i] = func(c *config.Config) { c.S3Port, c.DynamoDBPort, c.HTTPPort = s3Port, dynamoDBPort, 8181 }
			m.crash(disk.Cut{Keep: 100})
		}
		s.allOn()
		s.mustS3(1, "PUT /b-1", "")
		s.mustDynamoDB(1, "CreateTable", `{"TableName":"items","BillingMode":"PAY_PER_REQUEST",
			"KeySchema":[{"AttributeName":"id","KeyType":"HASH"}],
			"AttributeDefinitions":[{"AttributeName":"id","AttributeType":"S"},{"AttributeName":"g","AttributeType":"S"}],
			"GlobalSecondaryIndexes":[{"IndexName":"by-g","KeySchema":[{"AttributeName":"g","KeyType":"HASH"}],
				"Projection":{"ProjectionType":"ALL"}}]}`)
		s.mustKeyed(1, "first")
		for near := 1; near <= 3; near++ {
			for far := 4; far <= 6; far++ {
				s.net.SetDistance(ip(near), ip(far), linkRoundTrip)
			}
		}
		time.Sleep(10 * time.Second)
		events(s)
	})
}

// mustSend sends a request with one header, and returns the body of its response.
func (s topologyStory) mustSend(url, header, value, body string) string {
	s.t.Helper()
	request, err := http.NewRequest(http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	request.Header.Set(header, value)
	client := http.Client{Transport: &http.Transport{DialContext: s.ports.dial, DisableKeepAlives: true}}
	response, err := client.Do(request)
	if err != nil {
		s.t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		s.t.Fatalf("%s: %s, %v", value, text, err)
	}
	return string(text)
}

func (s topologyStory) mustDynamoDB(via int, operation, body string) string {
	s.t.Helper()
	return s.mustSend(fmt.Sprint("http://", ip(via), ":", dynamoDBPort), "X-Amz-Target", "DynamoDB_20120810."+operation, body)
}

func (s topologyStory) mustKeyed(via int, key string) {
	s.t.Helper()
	s.mustSend(fmt.Sprint("http://", ip(via), ":8181/v1/query"), "Idempotency-Key", key,
		`{"cql": "INSERT INTO check.t (p, c, v) VALUES (1, 1, 1)"}`)
}

func (s topologyStory) mustS3(via int, route, body string) s3Answer {
	s.t.Helper()
	answer := s.askS3(via, route, strings.NewReader(body), len(body))
	if answer.status != http.StatusOK && answer.status != http.StatusNoContent {
		s.t.Fatalf("%s: %s", route, answer.body)
	}
	return answer
}

func TestRoundTripsBetweenDatacenters(t *testing.T) {
	tellOfTwoRegions(t, func(s topologyStory) {
		takes := func(want int, what string, request func()) {
			begun := time.Now()
			request()
			if got := int(time.Since(begun) / linkRoundTrip); got != want {
				s.t.Errorf("%s takes %d round trips, want %d", what, got, want)
			}
		}
		dynamoDB := func(want, via int, operation, body, shows string) {
			takes(want, operation, func() {
				if got := s.mustDynamoDB(via, operation, body); !strings.Contains(got, shows) {
					s.t.Errorf("%s returns %s, want %s", operation, got, shows)
				}
			})
		}
		s3 := func(want int, route, body string) (answer s3Answer) {
			time.Sleep(time.Second)
			takes(want, route, func() { answer = s.mustS3(1, route, body) })
			return answer
		}
		takes(3, "a write with an Idempotency-Key", func() { s.mustKeyed(1, "second") })

		dynamoDB(2, 1, "PutItem", `{"TableName":"items","Item":{"id":{"S":"one"},"g":{"S":"x"}}}`, "")
		if got := s.mustDynamoDB(4, "Scan", `{"TableName":"items","ConsistentRead":true}`); !strings.Contains(got, "one") {
			s.t.Errorf("a consistent Scan in the other datacenter returns %s", got)
		}
		dynamoDB(0, 4, "Query", `{"TableName":"items","IndexName":"by-g","KeyConditionExpression":"g = :g",
			"ExpressionAttributeValues":{":g":{"S":"x"}}}`, "one")
		dynamoDB(0, 4, "Scan", `{"TableName":"items","IndexName":"by-g"}`, "one")
		dynamoDB(2, 1, "TransactWriteItems", `{"TransactItems":[{"Put":{"TableName":"items","Item":{"id":{"S":"two"}}}},
			{"Delete":{"TableName":"items","Key":{"id":{"S":"one"}}}}]}`, "")

		large := objectContent(1, 2*objectChunkBytes)
		s3(2, "PUT /b-1/small", "x")
		s3(3, "PUT /b-1/large", large)
		if got := s.mustS3(4, "GET /b-1", "").body; !strings.Contains(got, "large") {
			s.t.Errorf("a listing in the other datacenter returns %s", got)
		}
		s3(3, "PUT /b-1/large", large)
		s3(2, "DELETE /b-1/large", "")
		upload := "/b-1/parts?uploadId=" + between(s3(2, "POST /b-1/parts?uploads", "").body, "<UploadId>", "<")
		s3(4, "POST "+upload, completion(s3(4, "PUT "+upload+"&partNumber=1", large).etag))
	})
}
