package integration

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// optionSample is how the tests set one table option.
type optionSample struct {
	value     string // in CQL's spelling
	parameter string // as PostgreSQL could spell it; "": in the same way
	columns   string // "": optionColumns
	beside    string // another option that it requires, which both spellings write in the same way

	createOnly bool // ALTER TABLE refuses it
	noEffect   bool // the table does not keep it
	ownColumns bool // it allows no other columns
}

const optionColumns = "k text, at timestamp, v double, PRIMARY KEY (k, at)"

// optionSamples has every name of schema.OptionNames, with a value that is not the default.
var optionSamples = map[string]optionSample{
	"additional_write_policy": {value: "'50ms'"},
	"allow_auto_snapshot":     {value: "false", parameter: "off"},
	"bloom_filter_fp_chance":  {value: "0.5"},
	"caching":                 {value: "{'rows_per_partition': 10}", parameter: `'{"rows_per_partition": 10}'`},
	"cdc":                     {value: "{'enabled':true,'streams':2}", parameter: `'{"enabled": true, "streams": 2}'`},
	"column_blocks":           {value: "false", parameter: "'off'"},
	"comment":                 {value: "'It''s ON; {}'", parameter: "$$It's ON; {}$$"},
	"compaction":              {value: "{'class': 'TimeWindowCompactionStrategy'}", parameter: `'{"class": "TimeWindowCompactionStrategy"}'`},
	"compression":             {value: "{'enabled': 'false'}", parameter: `'{"enabled": "false"}'`},
	"crc_check_chance":        {value: "0.5"},
	"default_time_to_live":    {value: "60", parameter: "'60'"},
	"dynamodb": {
		value: `'{"version":1,"key":[{"name":"id","type":"S"}]}'`, columns: "pk text PRIMARY KEY, item json", ownColumns: true,
	},
	"extensions":          {value: "{}", parameter: "'{}'", noEffect: true},
	"gc_grace_seconds":    {value: "0"},
	"history":             {value: "'1h'"},
	"incremental_backups": {value: "false"},
	"max_index_interval":  {value: "4096"},
	"sequence": {
		value:     "{'type': 'bigint', 'start': '1', 'increment': '2', 'min': '1', 'max': '9'}",
		parameter: `'{"type": "bigint", "start": "1", "increment": "2", "min": "1", "max": "9"}'`,
		columns:   "table_id uuid, column_id text, next bigint, restart_after bigint, PRIMARY KEY ((table_id, column_id))", ownColumns: true,
	},
	"memory":                       {value: "true", parameter: "on", createOnly: true},
	"memtable":                     {value: "'trie'", parameter: "trie"},
	"memtable_flush_period_in_ms":  {value: "5"},
	"min_index_interval":           {value: "64"},
	"ordered":                      {value: "{'shards': 2}", parameter: `'{"shards": 2}'`, createOnly: true},
	"read_repair":                  {value: "'NONE'", parameter: "none"},
	"replicated":                   {value: "'everywhere'", createOnly: true},
	"s3_cors":                      {value: `'[{"origins":["*"],"methods":["GET"]}]'`},
	"s3_lifecycle":                 {value: `'[{"id":"a","days":1}]'`},
	"s3_tags":                      {value: `'[{"key":"a","value":"b"}]'`},
	"series":                       {value: "{'keep': '30d'}", parameter: `'{"keep": "30d"}'`, createOnly: true},
	"speculative_retry":            {value: "'ALWAYS'"},
	"tablespace":                   {value: "'cold'", parameter: "cold"},
	"tablespace_after":             {value: "'30d'", beside: "series = {}"},
	"transactional_migration_from": {value: "'none'", noEffect: true},
	"transactional_mode":           {value: "'full'"},
}

// optionClient runs statements over one protocol.
type optionClient struct {
	name      string
	speaksSQL bool
	run       func(statement string) error
}

// optionNode is a node with the keyspace ks and the schema s.
type optionNode struct {
	*nodetest.Cluster
	clients []optionClient
	pg      *pgconn.PgConn
	notices []string // on the PostgreSQL port
}

var (
	firstOptionPort = loopback.Ports()
	optionPorts     atomic.Int64
)

func startOptionNode(t *testing.T) *optionNode {
	port := fmt.Sprint(firstOptionPort + int(optionPorts.Add(1))%loopback.BlockSize)
	n := &optionNode{Cluster: nodetest.Start(t, nodetest.Setting("postgres_port", port))}
	n.Exec("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}; CREATE SCHEMA s")
	config, err := pgconn.ParseConfig("host=127.0.0.1 user=any dbname=ks sslmode=disable port=" + port)
	if err != nil {
		t.Fatal(err)
	}
	config.OnNotice = func(_ *pgconn.PgConn, notice *pgconn.Notice) { n.notices = append(n.notices, notice.Message) }
	if n.pg, err = pgconn.ConnectConfig(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.pg.Conn().Close() })
	native := dial(t, n.Hosts()[0], false)
	n.clients = []optionClient{
		{"CQL", false, func(statement string) error {
			_, err := native.Query(t.Context(), statement, nil)
			return err
		}},
		{"HTTP", false, func(statement string) error { return postStatement(n.URL(), statement) }},
		{"PostgreSQL", true, func(statement string) error { return n.pg.Exec(t.Context(), statement).Close() }},
	}
	return n
}

func postStatement(url, statement string) error {
	body, err := json.Marshal(map[string]string{"cql": statement})
	if err != nil {
		return err
	}
	res, err := http.Post(url+"/v1/query", "application/json", bytes.NewReader(body))
	if err != nil {
		return err
	}
	text, err := io.ReadAll(res.Body)
	if err = errors.Join(err, res.Body.Close()); err == nil && res.StatusCode != http.StatusOK {
		err = errors.New(string(text))
	}
	return err
}

// made runs statements, and returns the table t that they leave in a keyspace. It drops that table.
func (n *optionNode) made(t *testing.T, c optionClient, keyspace string, statements ...string) *schema.Table {
	t.Helper()
	defer n.Exec("DROP TABLE IF EXISTS " + keyspace + ".t")
	for _, statement := range statements {
		if err := c.run(statement); err != nil {
			t.Fatalf("over %s: %s: %v", c.name, statement, err)
		}
	}
	table, _ := n.Nodes[0].MetadataState().Catalog.Table(keyspace, "t")
	return table
}

func TestEveryOptionInEverySpelling(t *testing.T) {
	testscale.Require(t, testscale.CI)
	n := startOptionNode(t)
	for _, name := range schema.OptionNames() {
		t.Run(name, func(t *testing.T) {
			sample, ok := optionSamples[name]
			if !ok {
				t.Fatal("add the option to optionSamples")
			}
			for _, keyspace := range []string{"ks", "s"} {
				for _, c := range n.clients {
					o := optionCase{optionNode: n, optionSample: sample, name: name, keyspace: keyspace, client: c}
					o.checkCreate(t)
					o.checkAlter(t)
				}
			}
		})
	}
}

// optionCase is one option, in one keyspace and over one protocol.
type optionCase struct {
	*optionNode
	optionSample
	name, keyspace string
	client         optionClient
}

// create returns a CREATE TABLE with more columns and an option, both of which may be empty.
func (o optionCase) create(more, option string, parentheses bool) string {
	columns := optionColumns
	if o.columns != "" {
		columns = o.columns
	}
	text := "CREATE TABLE " + o.keyspace + ".t (" + more + columns + ")"
	switch list := strings.Trim(o.beside+"\n"+option, "\n"); {
	case list == "":
		return text
	case parentheses:
		return text + " WITH (" + strings.ReplaceAll(list, "\n", ", ") + ")"
	default:
		return text + " WITH " + strings.ReplaceAll(list, "\n", " AND ")
	}
}

// parameters returns the ways to write the option in parentheses.
func (o optionCase) parameters() []string {
	if o.parameter == "" {
		return []string{o.name + " = " + o.value}
	}
	return []string{o.name + " = " + o.value, o.name + " = " + o.parameter}
}

// want returns the value that the option gets from CQL's spelling.
func (o optionCase) want(t *testing.T) string {
	return o.made(t, o.clients[0], o.keyspace, o.create("", o.name+" = "+o.value, false)).Options.Option(o.name)
}

func (o optionCase) checkCreate(t *testing.T) {
	want, inSchema := o.want(t), o.keyspace == "s"
	check := func(statement string, getsDefault bool) *schema.Table {
		t.Helper()
		got := o.made(t, o.client, o.keyspace, statement)
		transactional := o.name == schema.OptionTransactionalMode || getsDefault && got.Supports(schema.TraitTransactional) == nil
		if got.Options.Option(o.name) != want || got.Transactional() != transactional {
			t.Errorf("over %s: %s made %s", o.client.name, statement, got.Create(false))
		}
		again := o.made(t, o.client, o.keyspace, got.Create(false))
		if again.Create(false) != got.Create(false) || !maps.Equal(again.Options.Given(), got.Options.Given()) {
			t.Errorf("over %s: %s was replayed as %s", o.client.name, got.Create(false), again.Create(false))
		}
		return got
	}
	plain := check(o.create("", o.name+" = "+o.value, false), inSchema && o.name != "additional_write_policy")
	if _, kept := plain.Options.Given()[o.name]; kept == o.noEffect {
		t.Errorf("the sample made %s", plain.Create(false))
	}
	for _, option := range o.parameters() {
		check(o.create("", option, true), inSchema)
	}
	if o.ownColumns || !inSchema && !o.client.speaksSQL {
		return
	}
	for _, parentheses := range []bool{false, true} {
		got := check(o.create("name varchar(9) NOT NULL DEFAULT 'x', n int8 CHECK (n > 0), ", o.name+" = "+o.value, parentheses), inSchema)
		name, _ := got.Column("name")
		if n, _ := got.Column("n"); name.SQLType != "character varying(9)" || !name.NotNull() || name.Default == "" || len(n.Checks) != 1 {
			t.Errorf("over %s: PostgreSQL's columns became %s", o.client.name, got.Create(false))
		}
	}
}

func (o optionCase) checkAlter(t *testing.T) {
	create, alter, want := o.create("", "", false), "ALTER TABLE "+o.keyspace+".t ", o.want(t)
	statements := []string{alter + "WITH " + o.name + " = " + o.value}
	for _, option := range o.parameters() {
		statements = append(statements, alter+"SET ("+option+")")
	}
	for _, statement := range statements {
		if o.createOnly {
			o.Exec(create)
			if err := o.client.run(statement); err == nil || !strings.Contains(err.Error(), o.name) {
				t.Errorf("over %s: %s: %v", o.client.name, statement, err)
			}
			o.Exec("DROP TABLE " + o.keyspace + ".t")
		} else if got := o.made(t, o.client, o.keyspace, create, statement); got.Options.Option(o.name) != want {
			t.Errorf("over %s: %s left %s", o.client.name, statement, got.Create(false))
		}
	}
	if o.createOnly {
		return
	}
	before := o.made(t, o.client, o.keyspace, create)
	after := o.made(t, o.client, o.keyspace, create, statements[0], alter+"RESET ("+o.name+")")
	if after.Options.Option(o.name) != before.Options.Option(o.name) {
		t.Errorf("over %s: RESET (%s) left %s", o.client.name, o.name, after.Create(false))
	}
}

func TestOptionsBesideDefaultsAndConstraints(t *testing.T) {
	n := startOptionNode(t)
	const create, overwrites = "CREATE TABLE s.t ", "an INSERT of an existing key overwrites the row"
	for _, c := range []struct{ statements, want string }{ // want is in the error, a notice or the description
		{create + "(k int PRIMARY KEY) WITH (memory)", overwrites + ". Transactions are not supported on memory tables"},
		{create + "(k int PRIMARY KEY) WITH comment = 'c'", "transactional_mode = 'mixed_reads'"},
		{create + "(k int PRIMARY KEY) WITH additional_write_policy = '99p'", "that it is made from: " + overwrites},
		{create + "(k int PRIMARY KEY, v text UNIQUE) WITH (memory)", "not supported on memory tables (SQLSTATE"},
		{create + "(k int PRIMARY KEY, v text UNIQUE) WITH (transactional_mode = off)", "must stay transactional"},
		{create + "(k numeric PRIMARY KEY) WITH (transactional_mode = 'full')", "index t_pkey"},
		{create + "(k serial, v text) WITH comment = 'c'", "nodedb_rowid"},
		{create + "(v varchar(9)) WITH (series = '{}')", "series = {'window': '1d'}"},
		{create + "(k int, c int8, PRIMARY KEY (k, c)) WITH (cdc) AND CLUSTERING ORDER BY (c DESC)", "ORDER BY (c DESC)"},
		{create + "(k int, c int, v int STATIC, PRIMARY KEY (k, c)) WITH (comment = 'c', fillfactor = 90)", "comment = 'c'"},
		{create + "WITH (default_time_to_live = 9) AS SELECT 1 AS k", "default_time_to_live = 9"},
		{create + "(k int PRIMARY KEY) WITH (comment = 'a', comment = E'b\\x63')", "comment = 'bc'"},
		{create + "(k int PRIMARY KEY) WITH (toast.unknown = off)", "0A000"},
		{create + "(k int8 PRIMARY KEY) WITH coment = 'c'", "Unknown property 'coment'"},
		{create + "(k int8 PRIMARY KEY) WITH comment =", "unexpected end of statement"},
		{create + "(k int PRIMARY KEY) WITH (fillfactor = many)", "Invalid integer value many"},
		{create + `(k int PRIMARY KEY) WITH (caching = '{"keys": []}')`, "It should be a map"},
		{create + "(k int PRIMARY KEY) WITH (caching = {'keys' 1})", `unexpected "1", expected ":"`},
		{create + "(k int PRIMARY KEY) WITH (tablespace = a) TABLESPACE b", "specified twice"},
		{create + "(k int PRIMARY KEY); ALTER TABLE s.t SET (fillfactor = 50), RESET (fillfactor), SET (comment = 'c')", "comment = 'c'"},
		{create + "(v int) WITH (series = '{}'); ALTER TABLE s.t RESET (series)", "cannot be reset"},
		{create + "(v int) WITH (series = '{}', gc_grace_seconds = 1); ALTER TABLE s.t RESET (gc_grace_seconds)", "seconds = 86400\n"},
		{create + "(k int PRIMARY KEY); SET search_path = ks, s; ALTER TABLE t WITH comment = 'c'", "comment = 'c'"},
		{"SET default_tablespace = cold;" + create + "(k int PRIMARY KEY) WITH (memory)", "memory = true"},
		{create + "(k int PRIMARY KEY) WITH (tablespace = warm)", "tablespace = 'warm'"},
	} {
		n.notices = nil
		got := fmt.Sprint(n.pg.Exec(t.Context(), c.statements).Close(), n.notices)
		if table, ok := n.Nodes[0].MetadataState().Catalog.Table("s", "t"); ok {
			got += table.Create(false)
			for _, x := range table.Indexes {
				got += " index " + x.Name
			}
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s:\n got %s\nwant %s", c.statements, got, c.want)
		}
		n.Exec("DROP TABLE IF EXISTS s.t")
	}
}
