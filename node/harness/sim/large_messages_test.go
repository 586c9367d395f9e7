package sim

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

const (
	idleWindow = 2 * time.Minute
	// requestSamples is how often a request is sent. The lowest count is free of background messages.
	requestSamples = 15
	// requestTail is how long after its answer the messages of a request are still counted.
	requestTail = 20 * time.Millisecond
)

// requestsByKey must cost the same messages in a cluster of any size. Those that begin with "pg " use the PostgreSQL
// port, one statement at a time. The key OTHER shares no replica with the key 1.
var requestsByKey = []string{
	"INSERT INTO many.plain (k, v) VALUES (1, 1)",
	"SELECT v FROM many.plain WHERE k = 1",
	"UPDATE many.plain SET v = 1 WHERE k = 1 IF EXISTS",
	"pg SELECT v FROM many.accounts WHERE k = 1",
	"pg UPDATE many.accounts SET v = v + 1 WHERE k = 1",
	"pg BEGIN; SELECT v FROM many.accounts WHERE k = 1 FOR UPDATE; UPDATE many.accounts SET v = v - 1 WHERE k = 1; " +
		"UPDATE many.accounts SET v = v + 1 WHERE k = OTHER; COMMIT",
}

// messageCounts are numbers of messages by their verb. Requests, responses and gossip's packets all count.
type messageCounts map[string]float64

func (m messageCounts) total() (sum float64) {
	for _, count := range m {
		sum += count
	}
	return sum
}

func (m messageCounts) String() string {
	text := fmt.Sprintf("%.4g:", m.total())
	for _, verb := range slices.Sorted(maps.Keys(m)) {
		text += fmt.Sprintf(" %s %.3g,", verb, m[verb])
	}
	return strings.TrimSuffix(text, ",")
}

// messageCosts is what a cluster of one size sends.
type messageCosts struct {
	idle, degraded messageCounts // by each node in a second; degraded is with two nodes down
	requests       []messageCounts
}

// TestMessagesAtScale compares the messages of 10 nodes with those of more, with memberlist and the default intervals.
func TestMessagesAtScale(t *testing.T) {
	testscale.Require(t, testscale.CI)
	size := cmp.Or(*largeNodes, testscale.Count(25, 25, largeClusterSize))
	few, many := measureMessages(t, 10), measureMessages(t, size)
	compare := func(what string, few, many messageCounts, factor float64) {
		report := t.Logf
		if few.total() == 0 || many.total() > factor*few.total() {
			report = t.Errorf
		}
		report("%s\n 10 nodes: %v\n%3d nodes: %v", what, few, size, many)
	}
	compare("an idle node's messages a second", few.idle, many.idle, 2)
	compare("the same with two nodes down", few.degraded, many.degraded, 2)
	for i, text := range requestsByKey {
		compare(text, few.requests[i], many.requests[i], 1)
	}
}

func measureMessages(t *testing.T, size int) (costs messageCosts) {
	defaults := config.Default()
	runLarge(t, testscale.Count(shortTokens, shortTokens, config.UsualTokens), true, func(c *largeCluster) {
		c.changeSettings(func(s *config.Config) {
			s.PurgeInterval = defaults.PurgeInterval
			s.AntiEntropyTarget, s.AntiEntropyGrace = defaults.AntiEntropyTarget, defaults.AntiEntropyGrace
		})
		c.growTo(size)
		c.run(largeSchema + largeWrites + "\ncheck-app")
		c.ddl(model.Accept, "CREATE SCHEMA many")
		c.ddl(model.Accept, "CREATE TABLE many.plain (k int PRIMARY KEY, v int)"+plainWrites)
		c.ddl(model.Accept, chooseSQL+"CREATE TABLE many.accounts (k int PRIMARY KEY, v int)")
		via, other := c.spreadKeys()
		c.readApp(via, "INSERT INTO many.accounts VALUES (1, 0), (%s, 0)", other)
		costs.idle = c.idleMessages()
		for _, text := range requestsByKey {
			costs.requests = append(costs.requests, c.requestMessages(via, strings.ReplaceAll(text, "OTHER", other)))
		}
		c.keepDown(c.inRack(0)[:alwaysDown]...)
		costs.degraded = c.idleMessages()
		c.keepDown()
		c.run("drop-keyspace\ndrop-keyspace") // the final check would take longer than the measurement
	})
	return costs
}

// countMessages counts the messages between nodes while an event runs.
func (c *largeCluster) countMessages(event func()) messageCounts {
	counts := messageCounts{}
	follow := func(f func(simnet.Delivery)) {
		c.w.mu.Lock()
		defer c.w.mu.Unlock()
		c.w.mu.follow = f
	}
	follow(func(d simnet.Delivery) {
		if d.Verb == 0 {
			counts["gossip"]++
		} else if d.From != d.To {
			counts[d.Verb.String()]++
		}
	})
	defer follow(nil)
	event()
	return counts
}

func (c *largeCluster) idleMessages() messageCounts {
	c.sleep(time.Minute) // in which gossip spreads the last news
	c.note("idle")
	counts := c.countMessages(func() { c.sleep(idleWindow) })
	for verb := range counts {
		counts[verb] /= idleWindow.Seconds() * float64(len(c.usable()))
	}
	c.note("still idle")
	return counts
}

// spreadKeys returns a key that shares no replica with the key 1, and a node that is a replica of neither. No message
// is saved then, which would happen more often in the smaller cluster.
func (c *largeCluster) spreadKeys() (via int, other string) {
	const route = "GET /v1/endpoints/many/plain?key=%d"
	for key := 2; ; key++ {
		replicas := c.admin(c.anyNode(), route, 1) + c.admin(c.anyNode(), route, key)
		rest := slices.DeleteFunc(c.usable(), func(i int) bool { return strings.Contains(replicas, ip(i)) })
		if len(rest) == len(c.ring)-2*largeRacks {
			return rest[0], fmt.Sprint(key)
		}
	}
}

func (c *largeCluster) requestMessages(via int, text string) (least messageCounts) {
	client := &appClient{node: c.nodes.all[via]}
	defer client.disconnect()
	for range requestSamples {
		counts := c.countMessages(func() {
			if statements, isSQL := strings.CutPrefix(text, "pg "); isSQL {
				for statement := range strings.SplitSeq(statements, "; ") {
					c.judge(model.Accept, statement, client.run("%s", statement).err)
				}
			} else {
				c.insist(via, nil, history.Statement{CQL: text, Level: consistency.Quorum})
			}
			c.sleep(requestTail)
		})
		if delete(counts, "gossip"); least == nil {
			least = counts
		}
		for verb := range least {
			if least[verb] = min(least[verb], counts[verb]); least[verb] == 0 {
				delete(least, verb)
			}
		}
	}
	return least
}
