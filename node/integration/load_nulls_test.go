package integration

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/load"
)

func TestLoadedNullsClearOldValues(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
	conn := dial(t, db.Hosts()[0], false)
	for i, options := range []string{"", "WITH transactional_mode = 'full'", "WITH series = {'unit': 's'}"} {
		for format, file := range map[string]string{"csv": "p,c,v\n1,1,\n", "ndjson": `{"p": 1, "c": 1, "v": null}`} {
			table := fmt.Sprintf("k.%s%d", format, i)
			db.Exec("CREATE TABLE " + table + " (p int, c bigint, v int, other int, PRIMARY KEY (p, c)) " + options)
			expect := func(skip bool, condition string) {
				t.Helper()
				got, err := load.Run(t.Context(), load.Options{
					Hosts: db.Hosts(), Table: table, Input: strings.NewReader(file), Name: "rows." + format, SkipNulls: skip,
				})
				if err != nil || got.Rows != 1 {
					t.Errorf("%s, skipping nulls: %t: got %v, %q, %v", table, skip, got, got.Notes, err)
				}
				expectAnswers(t, conn, [][2]string{{"SELECT count(*) FROM " + table + " t WHERE " + condition, "[1]"}})
			}
			expect(false, "v IS NULL")
			db.Exec("UPDATE " + table + " SET v = 7, other = 8 WHERE p = 1 AND c = 1")
			expect(true, "v = 7")
			expect(false, "v IS NULL AND other = 8")
		}
	}
}
