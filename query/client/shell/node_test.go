package shell

import (
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
)

// onNode runs a script on a real node. It must succeed.
func onNode(t *testing.T, db *nodetest.Cluster, o Options) (stdout string) {
	t.Helper()
	var out, errs strings.Builder
	o.Hosts, o.Stdout, o.Stderr = db.Hosts(), &out, &errs
	if code := Run(t.Context(), o); code != ExitDone {
		t.Errorf("exit %d: %s", code, errs.String())
	}
	return out.String()
}

// TestHelpExamplesRun runs the example of every statement; those that drop something run last, in reverse order.
func TestHelpExamplesRun(t *testing.T) {
	var examples, drops []string
	for _, topic := range topics[:len(topics)-len(commandTopics)] {
		if strings.HasPrefix(topic.example, "DROP") {
			drops = slices.Insert(drops, 0, topic.example)
		} else {
			examples = append(examples, topic.example)
		}
	}
	onNode(t, nodetest.Start(t), Options{Execute: strings.Join(append(examples, drops...), "\n")})
}

func TestOnANode(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec(`CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
		CREATE TABLE ks.t (k int PRIMARY KEY, n int);
		INSERT INTO ks.t (k, n) VALUES (1, blobAsInt(0x));
		INSERT INTO ks.t (k, n) VALUES (2, 5);
		CREATE VIEW ks.v AS SELECT k AS renamed FROM ks.t;`)
	for _, c := range []struct{ language, script, want string }{
		{"auto", "SELECT avg(k) AS a FROM ks.t", "a\r\n1.5\r\n"},
		{"sql", "SELECT avg(k) AS a FROM ks.t", "a\r\n1.5\r\n"},
		{"sql", "\\language auto\nSELECT sum(k) AS a FROM ks.t WHERE k = 9", "a\r\n0\r\n"},
		{"sql", "SELECT k FROM ks.t WHERE n = 5; COPY ks.t TO STDOUT", "k\r\n2\r\n" + onNode(t, db, Options{Execute: "COPY ks.t TO STDOUT"})},
		{"auto", `\d`, "keyspace,name,type,kind,options\r\nks,t,table,plain,\"\"\r\nks,v,view,\"\",\"\"\r\n"},
		{"auto", `\dt KS`, "keyspace,name,type,kind,options\r\nks,t,table,plain,\"\"\r\n"},
		{"auto", "USE ks; \\dv", "keyspace,name,type\r\nks,v,view\r\n"},
		{"auto", `\d ks.v`, onNode(t, db, Options{Execute: "DESCRIBE ks.v"})},
	} {
		if got := onNode(t, db, Options{Language: c.language, Execute: c.script, Format: "csv"}); got != c.want {
			t.Errorf("%s in %s: got %q, want %q", c.script, c.language, got, c.want)
		}
	}

	s := newShell(Options{Hosts: db.Hosts()})
	if err := s.connect(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.conn.Close() }()
	if got, _ := s.words.completion(s.words.catalogNow(t.Context()), "SELECT x.", " FROM ks.v x"); !slices.Equal(got, []string{"x.renamed"}) {
		t.Errorf("the columns of a view: %q", got)
	}
}

func TestListingWithoutSQL(t *testing.T) {
	db := nodetest.Start(t, nodetest.Setting("sql_enabled", "false"))
	if got := onNode(t, db, Options{Execute: `\d`, Keyspace: "system_schema"}); !strings.Contains(got, "columns") {
		t.Error(got)
	}
}

func TestListsHideInternalTables(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec(`CREATE KEYSPACE ks; CREATE TABLE ks.t (k int PRIMARY KEY) WITH cdc = true;
		CREATE TABLE ks.own_scylla_cdc_log (k int PRIMARY KEY)`)
	for command, internal := range map[string]bool{`\d`: false, `\dt`: false, `\dt ks`: false, "SHOW TABLES": false, `\dtS`: true} {
		got := onNode(t, db, Options{Execute: command, Format: "csv"})
		if strings.Contains(got, "ks,t_scylla_cdc_log,") != internal || !strings.Contains(got, "ks,own_scylla_cdc_log,") {
			t.Errorf("%s: got %s", command, got)
		}
	}
}
