package schema

import "testing"

func TestKeeps(t *testing.T) {
	c := apply(t, Empty(), simple("ks"), table(pk("k", "int"), reg("v", "text"), reg("m", "map<text, int>"), reg("f", "frozen<set<int>>"), reg("near", "vector<float, 2>")))
	tab, _ := c.Table("ks", "t")
	for _, x := range []struct {
		Index
		want bool
	}{
		{Index{Column: "v"}, true},
		{Index{Column: "f", Target: IndexFull}, true},
		{Index{Column: "m", Target: IndexKeys}, true},
		{Index{Column: "near", Using: "sai"}, false},
		{Index{Column: "v", Using: "sai", Options: map[string]string{"case_sensitive": "false"}}, true},
		{Index{Column: "gone"}, false},
	} {
		if got := x.IsKept(tab); got != x.want {
			t.Errorf("%+v: %v, want %v", x.Index, got, x.want)
		}
	}
}
