package clients

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"flag"
	"fmt"
	"net"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
)

var kafkaFlag = flag.Bool("kafka", false, "run the tests that install Kafka and Flink with Maven")

const (
	kafkaPartitions = 4
	kafkaPassword   = "open-sesame"
)

// kafkaSettings is one process that is broker and controller. Its three listeners are on the loopback address.
const kafkaSettings = `node.id=1
process.roles=broker,controller
listeners=PLAINTEXT://%[1]s,SASL_SSL://%[2]s,CONTROLLER://%[3]s
advertised.listeners=PLAINTEXT://%[1]s,SASL_SSL://%[2]s
controller.listener.names=CONTROLLER
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT
controller.quorum.voters=1@%[3]s
log.dirs=%[4]s/data
num.partitions=%[5]d
ssl.keystore.type=PEM
ssl.keystore.location=%[4]s/keystore.pem
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
listener.name.sasl_ssl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_ann="%[6]s";
listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
`

// kafkaBroker is a real broker.
type kafkaBroker struct {
	*background
	dir, plain, secure string
	java               []string
}

func freeAddress(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	return l.Addr().String()
}

func newKafkaBroker(t *testing.T) *kafkaBroker {
	jars := client{name: "kafka", folder: "kafka", tools: []string{"java", "mvn"}, pins: []string{"pom.xml"},
		install: [][]string{{"mvn", "-q", "-B", "dependency:copy-dependencies", "-DoutputDirectory={dir}/lib"}}}
	jars.prepare(t, false)
	k := &kafkaBroker{dir: t.TempDir(), plain: freeAddress(t), secure: freeAddress(t)}
	k.java = []string{"java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", jars.dir(t) + "/lib/*"}

	lender := httptest.NewTLSServer(nil) // of a certificate for 127.0.0.1
	defer lender.Close()
	key, err := x509.MarshalPKCS8PrivateKey(lender.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: lender.Certificate().Raw})
	for name, text := range map[string][]byte{
		"ca.pem":       certificate,
		"keystore.pem": append(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), certificate...),
		"settings":     fmt.Appendf(nil, kafkaSettings, k.plain, k.secure, freeAddress(t), k.dir, kafkaPartitions, kafkaPassword),
	} {
		if err := os.WriteFile(filepath.Join(k.dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	login := "=[name=ann,password=" + kafkaPassword + "]"
	format := append(k.java[1:len(k.java):len(k.java)], "kafka.tools.StorageTool", "format", "-t", "bm9kZWRiLWNoYW5nZXMtMQ",
		"-c", k.dir+"/settings", "--add-scram", "SCRAM-SHA-256"+login, "--add-scram", "SCRAM-SHA-512"+login)
	if out, err := exec.CommandContext(e2e.Deadline(t, 4*e2e.Wait), "java", format...).CombinedOutput(); err != nil {
		t.Fatalf("formatting Kafka's storage: %v\n%s", err, out)
	}
	return k
}

func (k *kafkaBroker) start(t *testing.T) {
	k.background = startBackground(t, k.dir+"/log", nil, append(k.java[:len(k.java):len(k.java)], "kafka.Kafka", k.dir+"/settings")...)
}

// copyOf reads a topic until it has a number of distinct changes. It returns the rows that they leave.
func (k *kafkaBroker) copyOf(t *testing.T, topic string, changes int) (rows []string) {
	t.Helper()
	reader, err := kgo.NewClient(kgo.SeedBrokers(k.plain), kgo.ConsumeTopics(topic))
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	copies, homes := map[int32]*tableCopy{}, map[int]int32{}
	for ctx, taken := e2e.Deadline(t, 4*e2e.Wait), 0; taken < changes; {
		fetched := reader.PollFetches(ctx)
		if ctx.Err() != nil {
			t.Fatalf("the topic %s has %d changes, want %d; the broker wrote:\n%s", topic, taken, changes, k.output())
		}
		fetched.EachError(func(_ string, partition int32, err error) { t.Logf("reading %s/%d: %v", topic, partition, err) })
		fetched.EachRecord(func(r *kgo.Record) {
			var e changeEvent
			var raw struct{ Key json.RawMessage }
			if json.Unmarshal(r.Value, &e) != nil || json.Unmarshal(r.Value, &raw) != nil ||
				e.Op != "t" && string(raw.Key) != string(r.Key) || e.Position != "" && (len(r.Headers) != 1 || string(r.Headers[0].Value) != e.Position) {
				t.Errorf("a record has the key %s, the headers %q and the value %s", r.Key, r.Headers, r.Value)
			}
			if home, known := homes[e.Key.P]; e.Op != "t" {
				if homes[e.Key.P] = r.Partition; known && home != r.Partition {
					t.Errorf("the partition %d is in the Kafka partitions %d and %d", e.Key.P, home, r.Partition)
				}
			}
			if copies[r.Partition] == nil {
				copies[r.Partition] = newTableCopy()
			}
			before := copies[r.Partition].count()
			copies[r.Partition].apply(e)
			taken += copies[r.Partition].count() - before
		})
	}
	for _, c := range copies {
		rows = append(rows, c.live()...)
	}
	return rows
}

// TestKafkaReceivesTheStream delivers to a broker that is down at first, and is killed later. Then it logs in over TLS.
func TestKafkaReceivesTheStream(t *testing.T) {
	if !*kafkaFlag {
		t.Skip("run with -kafka")
	}
	k, n := newKafkaBroker(t), e2e.StartCluster(t, 1).Nodes[0]
	conn := e2e.Dial(t, n)
	e2e.Exec(t, conn, "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE TABLE k.t (p int, c int, v int, PRIMARY KEY (p, c)) WITH cdc = true")
	write := func(first, rows int) {
		for i := first; i < first+rows; i++ {
			e2e.Exec(t, conn, fmt.Sprintf("UPDATE k.t SET v = %d WHERE p = %d AND c = %d", i, i/4, i%4))
		}
	}
	table := func() []string { return e2e.Ask(t, n, consistency.One, "SELECT p, c, v FROM k.t") }
	write(0, 200)
	consumer := startBackground(t, k.dir+"/consumer", nil, e2e.Binary(), "changes", "k.t", e2e.HTTPHost(n), "--to", "kafka://"+k.plain)
	failures := func() int { return strings.Count(consumer.output(), "cannot deliver to kafka://") }
	consumer.await(t, func() string { return e2e.Not(failures() > 0, "a report of the missing broker") })
	k.start(t)
	e2e.WantRows(t, k.copyOf(t, "k.t", 200), table())

	k.kill()
	before := failures()
	e2e.Exec(t, conn, "TRUNCATE k.t")
	write(100, 200)
	e2e.Exec(t, conn, "DELETE FROM k.t WHERE p = 30", "DELETE FROM k.t WHERE p = 31 AND c = 1")
	consumer.await(t, func() string { return e2e.Not(failures() > before, "a report of the killed broker") })
	k.start(t)
	e2e.WantRows(t, k.copyOf(t, "k.t", 200+kafkaPartitions+200+2), table())
	t.Log(consumer.output())

	deliver := func(topic, password string, flags ...string) (string, int) {
		return e2e.Run(t, []string{"NODEDB_SINK_SECRET=" + password}, append([]string{"changes", "k.t", e2e.HTTPHost(n), "--until", "now",
			"--to", "kafka+tls://" + k.secure + "/" + topic, "--sink-username", "ann"}, flags...)...)
	}
	for _, mechanism := range []string{"plain", "scram-sha-256", "scram-sha-512"} {
		flags := []string{"--sasl", mechanism, "--sink-tls-ca", k.dir + "/ca.pem"}
		if out, status := deliver(mechanism, "wrong-sesame", flags...); status != 1 || !strings.Contains(out, "SASL") || strings.Contains(out, "sesame") {
			t.Errorf("%s with a wrong password: status %d: %s", mechanism, status, out)
		}
		if out, status := deliver(mechanism, kafkaPassword, flags...); status != 0 {
			t.Fatalf("%s: status %d: %s", mechanism, status, out)
		}
		e2e.WantRows(t, k.copyOf(t, mechanism, len(table())+2), table())
	}
	if out, status := deliver("untrusted", kafkaPassword); status != 1 || !strings.Contains(out, "--sink-tls-ca") {
		t.Errorf("without the CA: status %d: %s", status, out)
	}
}
