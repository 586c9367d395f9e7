package metalog

import (
	"errors"
	"strconv"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/feature"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestTablesBeyondTheOlderLimitWaitForTheUpgrade(t *testing.T) {
	for _, c := range []struct {
		tables  int
		version byte
		refused bool
	}{
		{olderMaxTables - 1, feature.ManyTables.Since() - 1, false},
		{olderMaxTables, feature.ManyTables.Since() - 1, true},
		{olderMaxTables, feature.ManyTables.Since(), false},
	} {
		k := &schema.Keyspace{}
		for i := range c.tables {
			k.Tables = k.Tables.With(&schema.Table{Name: strconv.Itoa(i)})
		}
		st := &State{Version: c.version, Catalog: &schema.Catalog{Keyspaces: map[string]*schema.Keyspace{"k": k}}}
		p := &proposer{change: &schema.Change{Op: schema.CreateTable}}
		if err := p.roomForTable(st, &State{Catalog: &schema.Catalog{}}); errors.Is(err, schema.ErrInvalid) != c.refused {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
