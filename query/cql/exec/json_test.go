package exec

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/fault/shortcuttest"
)

func TestMembersAreReadAsByUnmarshal(t *testing.T) {
	names := []string{`"a"`, `"a"`, `"\u0061"`, `"B"`, `"\"B\""`, `""`, `"\ud800"`, "\"\xff\""}
	values := []string{`1`, `-1.5e3`, `null`, `true`, `"x\n"`, `"\ud800"`, `[1, {"a":1,"a":2} ]`, `{}`}
	values = append(values, `"`+strings.Repeat("x", 5000)+`"`)
	damage := []string{"", "", ",", ":", "{", "}", "[", `"`, `\`, "null", "0", " ", "\x00", "\f"}
	random := rand.New(rand.NewPCG(1, 2))
	blank := func() string { return shortcuttest.Text(random, 2, " ", "\n", "\t", "\r") }
	for range 5000 {
		members := make([]string, random.IntN(4))
		for i := range members {
			name, value := shortcuttest.Pick(random, names...), shortcuttest.Pick(random, values...)
			members[i] = blank() + name + blank() + ":" + blank() + value + blank()
		}
		text := "{" + strings.Join(members, ",") + "}"
		if random.IntN(10) == 0 {
			text = shortcuttest.Pick(random, values...)
		}
		document := []byte(blank() + text + blank())
		if at := random.IntN(2 * (len(document) + 1)); at <= len(document) {
			rest := document[min(at+random.IntN(3), len(document)):]
			document = slices.Concat(document[:at], []byte(shortcuttest.Pick(random, damage...)), rest)
		}
		before := string(document)
		got, want := map[string]json.RawMessage{}, map[string]json.RawMessage{}
		err, wantErr := eachMember(document, func(name string, value []byte) { got[name] = value }), json.Unmarshal([]byte(before), &want)
		same := len(got)+len(want) == 0 || reflect.DeepEqual(got, want)
		if fmt.Sprint(err) != fmt.Sprint(wantErr) || err == nil && !same || string(document) != before {
			t.Fatalf("%.200q gave %.200q, %v; want %.200q, %v", before, got, err, want, wantErr)
		}
	}
}
