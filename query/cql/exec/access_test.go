package exec

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestErrorsNameResourcesForPeople(t *testing.T) {
	catalog := &schema.Catalog{Keyspaces: map[string]*schema.Keyspace{
		"app":      {Name: "app"},
		"shop":     {Name: "shop", Place: schema.Place{Database: "shop", Schema: "public"}},
		"shop__s2": {Name: "shop__s2", Place: schema.Place{Database: "shop", Schema: "s2"}},
	}}
	for want, on := range map[string]schema.Resource{
		"<table shop.s2.orders>":     schema.TableResource("shop__s2", "orders"),
		`<table shop.public."A/b">`:  schema.TableResource("shop", "A/b"),
		"<schema shop.s2>":           schema.KeyspaceResource("shop__s2"),
		"<schema shop.public>":       schema.SchemaResource("shop"),
		"<all tables in shop.s2>":    schema.TablesResource("shop__s2"),
		"<all functions in shop.s2>": schema.FunctionsResource("shop__s2"),
		"<type shop.s2.mood>":        schema.EnumResource("shop__s2", "mood"),
		"<database shop>":            schema.DatabaseResource("shop"),
		"<role shop>":                schema.RoleResource("shop"),
		"<table app.T>":              schema.TableResource("app", "T"),
		"<keyspace app>":             schema.KeyspaceResource("app"),
		"<all keyspaces>":            schema.KeyspaceResource(""),
	} {
		if got := on.NameIn(catalog); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
