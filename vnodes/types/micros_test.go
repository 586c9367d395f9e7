package types

import (
	"math"
	"testing"
)

func TestMicrosReadTimesAndNumbers(t *testing.T) {
	const at = 1704164645123456
	for _, c := range []struct {
		of   *Type
		text string
		want int64
	}{
		{MicrosType, "1704164645123456", at},
		{MicrosType, "2024-01-02T03:04:05.123456Z", at},
		{MicrosType, "2024-01-02 05:04:05.1234559+02", at},
		{WallMicrosType, "2024-01-02 03:04:05.123456+02", at},
		{MicrosType, "1969-12-31 23:59:59.999999", -1},
		{MicrosType, "-infinity", math.MinInt64},
	} {
		for _, text := range []string{c.text, string(AppendMicros(nil, c.want, "Z"))} {
			if v, err := c.of.ParseText(text); err != nil || Int64(v) != c.want {
				t.Errorf("%s is read as %x, %v; want %d", text, v, err, c.want)
			}
		}
	}
	for _, text := range []string{"soon", "999999-01-01", "99999999999999999999"} {
		if v, err := MicrosType.ParseText(text); err == nil {
			t.Errorf("%s is read as %d", text, Int64(v))
		}
	}
}

func TestMicrosAreBigintsToCQL(t *testing.T) {
	stored := NewList(BigintType, true)
	list := stored.DeclaredAs("timestamp(3) without time zone[]")
	if !list.Elems[0].IsWallMicros() || stored.HasMicros() || !list.Equal(stored) || list.String() != stored.String() {
		t.Fatalf("%s is declared as %+v", stored, list.Elems[0])
	}
	v, err := list.FromJSON([]byte(`["1970-01-01T00:00:01", 7]`))
	if got := string(list.AppendJSON(nil, v)); err != nil || got != "[1000000, 7]" {
		t.Errorf("got %s, %v", got, err)
	}
}
