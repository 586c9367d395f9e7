package clients

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// forDynamoDB makes a client one of DynamoDB's. It gets explicit keys, and looks for none in files or at a metadata service.
func forDynamoDB(c client) client {
	checks, err := filepath.Abs(".")
	if err != nil {
		panic(err)
	}
	c.folder, c.flags = c.name, map[string]string{"dynamodb-port": e2e.DynamoDBPort}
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
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c := e2e.NewCluster(t, 3, map[string]string{"dynamodb-port": e2e.DynamoDBPort, "max-hint-window": "1ms"})
	e2e.Start(t, c, c.Nodes...)
	web := &http.Client{Transport: new(http.Transport)}
	defer web.CloseIdleConnections()
	send := func(via, least int, operation, members string) {
		t.Helper()
		if err := e2e.AskDynamoDB(web, c.Nodes[via].IP, least, operation, `{"TableName":"items",`+members+"}"); err != nil {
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
	e2e.Start(t, c, c.Nodes[2])
	send(2, len(found), "Query", query)
}

func TestItemsAreReadInADatacenterWithoutReplicas(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c := e2e.NewCluster(t, 2, map[string]string{"dynamodb-port": e2e.DynamoDBPort})
	west := c.Nodes[1]
	west.Flags = map[string]string{"datacenter": "west"}
	e2e.Start(t, c, c.Nodes...)
	e2e.Exec(t, e2e.Dial(t, west), "CREATE KEYSPACE dynamo WITH replication = {'class': 'NetworkTopologyStrategy', 'datacenter1': 1}")
	web := &http.Client{Transport: new(http.Transport)}
	defer web.CloseIdleConnections()
	send := func(least int, operation, members string) {
		t.Helper()
		if err := e2e.AskDynamoDB(web, west.IP, least, operation, `{"TableName":"items",`+members+"}"); err != nil {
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
