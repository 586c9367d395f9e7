package security

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/gossip/metalog"
)

func TestTheNextSecret(t *testing.T) {
	keys := func(names string) (all [][]byte) {
		for name := range strings.FieldsSeq(names) {
			all = append(all, []byte(name))
		}
		return all
	}
	yes, no := func() bool { return true }, func() bool { return false }
	settled, provisional := metalog.Secret{Keys: keys("a")}, metalog.Secret{Keys: keys("p"), Provisional: true}
	for name, c := range map[string]struct {
		view secretView
		want string
	}{
		"a new cluster":             {secretView{required: true, allRequire: yes}, "random"},
		"a cluster with key files":  {secretView{file: keys("a b"), required: true, allRequire: yes}, "a b"},
		"optional":                  {secretView{file: keys("a"), allRequire: yes}, ""},
		"beside optional, a file":   {secretView{file: keys("a"), required: true, allRequire: no}, ""},
		"beside optional, no file":  {secretView{required: true, allRequire: no}, "provisional random"},
		"still beside optional":     {secretView{stored: provisional, required: true, allRequire: no}, ""},
		"no longer beside optional": {secretView{stored: provisional, required: true, allRequire: yes}, "random"},
		"a rotation":                {secretView{stored: settled, file: keys("b"), rotated: true, required: true}, "b"},
		"a rotation, followed":      {secretView{stored: settled, file: keys("a"), rotated: true, required: true}, ""},
		"the block is gone":         {secretView{stored: settled, rotated: true, required: true}, ""},
		"a joiner's outdated file":  {secretView{stored: settled, file: keys("z"), required: true}, ""},
		"a new generation":          {secretView{stored: settled, file: keys("a"), generation: 1, required: true, allRequire: yes}, "random"},
		"an old generation":         {secretView{stored: metalog.Secret{Generation: 2, Keys: keys("a")}, generation: 1, required: true}, ""},
	} {
		next, due := c.view.next()
		var got []string
		if next.Provisional {
			got = append(got, "provisional")
		}
		for _, key := range next.Keys {
			if len(key) > 1 {
				key = []byte("random")
			}
			got = append(got, string(key))
		}
		if strings.Join(got, " ") != c.want || due != (c.want != "") {
			t.Errorf("%s: %q, %t, want %q", name, got, due, c.want)
		}
	}
}
