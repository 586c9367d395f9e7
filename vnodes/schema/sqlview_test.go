package schema

import "testing"

func TestSQLViewsAreStored(t *testing.T) {
	made := Change{Op: CreateSQLView, Keyspace: "ks", Name: "v", Options: map[string]string{DefinitionOption: "AS SELECT 1"}}
	c := apply(t, Empty(), simple("ks"), made)
	dropped := apply(t, c, Change{Op: DropSQLView, Keyspace: "ks", Name: "v"})
	if back, err := DecodeCatalog(c.Append(nil)); err != nil || back.SQLView("ks", "v") != "AS SELECT 1" {
		t.Errorf("%+v, %v", back, err)
	}
	if version := dropped.Append(nil)[0]; version != 1 {
		t.Errorf("without views the catalog has version %d", version)
	}
}
