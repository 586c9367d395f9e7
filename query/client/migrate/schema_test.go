package migrate

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/session"
)

func TestImportKeepsAnyNameOfAUserType(t *testing.T) {
	from, to := nodetest.Start(t), nodetest.Start(t, nodetest.Setting("cluster_name", "other"))
	long := strings.Repeat("long", 20)
	from.Exec(`CREATE KEYSPACE s; CREATE TYPE s."address-v2" (city text); CREATE TYPE s.` + long + ` (n int);
		CREATE TYPE s."a.b<""é" (home frozen<"address-v2">);
		CREATE TABLE s.t (k int PRIMARY KEY, a "address-v2", l list<frozen<"a.b<""é">>, n ` + long + `);
		INSERT INTO s.t (k, a, l, n) VALUES (1, {city: 'Oslo'}, [{home: {city: 'Rome'}}], {n: 2})`)
	options := Options{From: session.Options{Hosts: from.Hosts()}, To: session.Options{Hosts: to.Hosts()}}
	if summary, err := Run(t.Context(), options); err != nil || summary.Written != 1 {
		t.Fatalf("%+v, %v", summary, err)
	}
	options.Verify = true
	if summary, err := Run(t.Context(), options); err != nil || summary.Different != 0 {
		t.Errorf("the comparison: %+v, %v", summary, err)
	}
}

func TestARefusedTypeStopsOnlyTheImportOfItsTables(t *testing.T) {
	from, to := nodetest.Start(t), nodetest.Start(t, nodetest.Setting("cluster_name", "other"))
	from.Exec(`CREATE KEYSPACE s; CREATE TYPE s."address-v2" (city text); CREATE TABLE s.plain (k int PRIMARY KEY);
		CREATE TABLE s.typed (k int PRIMARY KEY, a "address-v2"); INSERT INTO s.plain (k) VALUES (1)`)
	to.Exec("CREATE SCHEMA s") // which refuses that name
	options := Options{From: session.Options{Hosts: from.Hosts()}, To: session.Options{Hosts: to.Hosts()}}
	if _, err := Run(t.Context(), options); err == nil || !strings.Contains(err.Error(), "column a of s.typed") {
		t.Errorf("got %v, want a refusal that names the table", err)
	}
	options.Only = []string{"s.plain"}
	summary, err := Run(t.Context(), options)
	if err != nil || summary.Written != 1 || !strings.Contains(fmt.Sprint(summary.Notes), "skipped the type address-v2") {
		t.Errorf("%+v, %v", summary, err)
	}
}

func TestTheViewsBehindScyllaDBsIndexesAreKnown(t *testing.T) {
	indexes := [][][]byte{{[]byte("by_mail"), []byte("users")}}
	for _, test := range []struct {
		name, table, where string
		want               bool
	}{
		{"by_mail_index", "users", "mail IS NOT NULL", true},
		{"by_mail_index", "users", `"E AND mail" IS NOT NULL`, true},
		{"by_mail_index", "users", "", true}, // of a collection
		{"by_mail_index", "users", "mail IS NOT NULL AND id IS NOT NULL", false},
		{"by_mail_index", "others", "id IS NOT NULL", false},
		{"by_name_index", "users", "id IS NOT NULL", false},
		{"by_mail", "users", "id IS NOT NULL", false},
	} {
		if got := backsIndex([][]byte{[]byte(test.name), []byte(test.table), []byte(test.where)}, indexes); got != test.want {
			t.Errorf("%+v: got %v", test, got)
		}
	}
}
