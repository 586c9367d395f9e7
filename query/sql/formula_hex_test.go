package sql

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Earlier releases stored such texts for a database's table, if the statement came from outside the database.
func TestStoredHexStringsAreDeclaredAgainAsBytes(t *testing.T) {
	catalog := &schema.Catalog{Keyspaces: map[string]*schema.Keyspace{"d": {Name: "d", Place: schema.Place{Database: "d"}}}}
	table := &schema.Table{Keyspace: "d", Name: "t"}
	for text, want := range map[string]string{
		`'0x41'::bytea = '0x42'`:              `'0x41'::bytea = '\x42'`,
		`'0x41'::text = '0x42'`:               `'0x41'::text = '0x42'`,
		`'\x41'::bytea = ANY ('{0x41,0x42}')`: `'\x41'::bytea = ANY ('{"\\x41","\\x42"}')`,
	} {
		if got, err := WithoutHexStrings(catalog, table, text, &schema.Column{Type: types.BooleanType}); got != want || err != nil {
			t.Errorf("%s: got %s, %v; want %s", text, got, err, want)
		}
	}
}
