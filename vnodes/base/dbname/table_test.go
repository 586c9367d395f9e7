package dbname

import "testing"

func TestParseTable(t *testing.T) {
	for _, c := range []struct{ database, text, printed, stored string }{
		{"", "ks.t", "ks.t", "ks.t"},
		{"", "KS.Orders", "ks.orders", "ks.orders"},
		{"", `ks."a.""B"""`, `ks."a.""B"""`, `ks.a."B"`},
		{"", "ks.t$log", "ks.t$log", "ks.t$log"},
		{"", "nodedb.ks.t", "ks.t", "ks.t"},
		{"", "shop.public.orders", "shop.public.orders", "shop.orders"},
		{"other", "shop.sales.leads", "shop.sales.leads", "shop__sales.leads"},
		{"shop", "orders", "shop.public.orders", "shop.orders"},
		{"shop", "sales.leads", "shop.sales.leads", "shop__sales.leads"},
		{"my-shop", "t", `"my-shop".public.t`, Keyspace("my-shop", Public) + ".t"},
	} {
		got, err := ParseTable(c.database, c.text)
		if err != nil || got.String() != c.printed || got.Stored() != c.stored {
			t.Errorf("%s in %q: got %s, stored as %s, and %v", c.text, c.database, got, got.Stored(), err)
		}
		if back, err := ParseTable("", got.String()); err != nil || back != got {
			t.Errorf("%s is read back as %s, and %v", got, back, err)
		}
	}
	for _, text := range []string{"", "t", "ks.", ".t", "a.b.c.d", `ks.""`, `ks."t`, `ks."t"x`, `ks."t""`, "ks.a b"} {
		if got, err := ParseTable("", text); err == nil {
			t.Errorf("%q is read as %s", text, got)
		}
	}
}
