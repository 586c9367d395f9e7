package plan

import (
	"testing"
)

func TestMeant(t *testing.T) {
	list := []string{"name", "id", "born", "Odd", "flights", "flight"}
	for _, c := range []struct{ wrote, want string }{
		{"nmae", "; did you mean name?"}, {"nam", "; did you mean name?"}, {"odd", `; did you mean "Odd"?`}, {"NAME", "; did you mean name?"},
		{"idd", "; did you mean id?"}, {"fligts", "; did you mean flights?"}, {"fligth", "; did you mean flight?"},
		{"xy", ""}, {"price", ""}, {"", ""},
	} {
		if got := meant(c.wrote, list); got != c.want {
			t.Errorf("%q: %q, want %q", c.wrote, got, c.want)
		}
	}
}
