package expression

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/formats/attribute"
)

func itemOf(t testing.TB, text string) Value {
	t.Helper()
	item, err := attribute.ParseItem([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return item
}

const testItem = `{"n":{"N":"5"},"s":{"S":"hello"},"t":{"SS":["a","b"]},"l":{"L":[{"N":"0"},{"N":"1"},{"M":{"k":{"S":"a"}}}]}}`

func testScope(t testing.TB) *Scope {
	return new(NewScope(map[string]string{"#n": "n"}, itemOf(t, `{":1":{"N":"1"},":5":{"N":"5.0"},":a":{"S":"a"},":he":{"S":"he"},
		":t":{"SS":["b","c"]},":ab":{"SS":["b","a"]},":list":{"L":[{"S":"a"},{"S":"b"}]},":SS":{"S":"SS"},":b":{"B":"aGU="}}`)))
}

// outcome is the start of an error's reason, or a result as plain JSON.
func outcome(v Value, err error) string {
	if err != nil {
		return err.Error()
	}
	return string(v.AppendText(nil))
}

func TestConditions(t *testing.T) {
	for text, want := range map[string]string{
		"#n = :5": "true", "n <> :5": "false", "nothing <> :5": "true", "nothing = nothing": "false", "s < :5": "false",
		":1 < n and n <= :5": "true", "n BETWEEN :1 AND :5": "true", "n > :5": "false", "l[2].k IN (:1, :a)": "true",
		"t = :ab": "true", "t = :list": "false", "contains(t, :a)": "true", "contains(l, :1)": "true", "contains(s, :he)": "true",
		"begins_with(s, :he)": "true", "begins_with(s, :b)": "false", "size(s) = n": "true", "size(n) < :5": "false",
		"attribute_type(t, :SS)": "true", "attribute_exists(t[0])": "false", "attribute_not_exists(l[3])": "true",
		"n = :5 OR n = :1 AND n = :1": "true", "(n = :5 OR n = :1) AND n = :1": "false", "NOT n = :1 AND n = :1": "false",

		"": "empty", "n": "Syntax error", "n != :1": "Syntax error", "n = :1)": "Syntax error", "((n = :1))": "redundant",
		"n = :2": "attribute value: :2", "#m = :1": "attribute name: #m", "f(n)": "Invalid function name", "size(n)": "not allowed",
		"n BETWEEN :5 AND :1": "upper bound", "n < :list": "operand type: L", "attribute_exists(:1)": "document path",
		"begins_with(s)": "number of operands", strings.Repeat("(", 2000): "levels", strings.Repeat("NOT ", 1000) + "n = n": "too many",
	} {
		scope := testScope(t)
		got, _ := json.Marshal(scope.Condition("ConditionExpression", &text).Holds(itemOf(t, testItem)))
		if err := scope.Err(); err != nil {
			got = []byte(err.Error())
		}
		if !strings.Contains(string(got), want) {
			t.Errorf("%.50s: got %s, want %s", text, got, want)
		}
	}
}

func TestUpdates(t *testing.T) {
	for text, want := range map[string]string{
		"SET n = s, s = n":                          `"n": "hello", "s": 5`,
		"set n = :1 - n":                            `"n": -4`,
		"SET x = if_not_exists(x, :5) + :1":         `"x": 6`,
		"SET l = list_append(:list, l)":             `"l": ["a", "b", 0, 1, {`,
		"SET l[9] = :5, l[7] = :1 REMOVE l[0],l[2]": `"l": [1, 1, 5]`,
		"REMOVE l[2].k, l[8], nothing":              `"l": [0, 1, {}]`,
		"ADD n :1, t :t, x :1":                      `"n": 6, "s": "hello", "t": ["a", "b", "c"], "x": 1`,
		"DELETE t :t, x :t":                         `"t": ["a"]}`,
		"DELETE t :ab":                              `"s": "hello"}`,

		"SET x = nothing": "does not exist", "SET x.y = :1": "path", "SET t[0] = :a": "path", "SET n = s + :1": "data type",
		"ADD s :1": "mismatch", "ADD l :list": "operand type", "SET n = :1 SET s = :1": "once", "SET n = :1 + :1 + :1": "Syntax error",
		"SET l = :1 REMOVE l[0]": "overlap", "REMOVE l[0], l": "overlap", "REMOVE l[0], l.k": "conflict", "SET n = size(s)": "not allowed",
	} {
		scope := testScope(t)
		u := scope.Update(&text)
		got := outcome("\x01\x00", scope.Err())
		if u != nil {
			got = outcome(u.Apply(itemOf(t, testItem)))
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func TestAnUpdateCannotMultiplyAnItem(t *testing.T) {
	item := itemOf(t, `{"l":{"L":[{"S":"`+strings.Repeat("x", 300<<10)+`"}]}}`)
	for _, text := range []string{"SET a = l", "SET l = " + strings.Repeat("list_append(l,", 250) + "l" + strings.Repeat(")", 250)} {
		if _, err := testScope(t).Update(&text).Apply(item); err != errTooLarge {
			t.Errorf("%.30s: %v", text, err)
		}
	}
}

func TestProjections(t *testing.T) {
	for text, want := range map[string]string{
		"#n, l[2].k, l[0]": `{"l": [0, {"k": "a"}], "n": 5}`,
		"nothing, s.x":     `{}`,
		"l[7], t[0], s":    `{"s": "hello"}`,
	} {
		if got := outcome(testScope(t).Projection(&text).Project(itemOf(t, testItem)), nil); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func TestLegacyTests(t *testing.T) {
	for text, want := range map[string]string{
		`{"n":{"Value":{"N":"5"}},"x":{"Exists":false}}`:                                     "true",
		`{"n":{"Value":{"N":"5"}},"s":{"ComparisonOperator":"NULL"}}`:                        "false",
		`{"x":{"ComparisonOperator":"NOT_CONTAINS","AttributeValueList":[{"S":"a"}]}}`:       "false",
		`{"s":{"ComparisonOperator":"NOT_CONTAINS","AttributeValueList":[{"S":"a"}]}}`:       "true",
		`{"n":{"ComparisonOperator":"IN","AttributeValueList":[{"N":"5"},{"S":"a"}]}}`:       "same type",
		`{"n":{"ComparisonOperator":"BETWEEN","AttributeValueList":[{"N":"5"}]}}`:            "number of argument",
		`{"n":{"ComparisonOperator":"EQ","AttributeValueList":[{"N":"5"}],"Exists": false}}`: "cannot be combined",
	} {
		var tests map[string]Test
		if err := json.Unmarshal([]byte(text), &tests); err != nil {
			t.Fatal(err)
		}
		c, err := Tests(tests, nil)
		got, _ := json.Marshal(c.Holds(itemOf(t, testItem)))
		if err != nil {
			got = []byte(err.Error())
		}
		if !strings.Contains(string(got), want) {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func FuzzExpressions(f *testing.F) {
	f.Add("NOT (size(l[2].k) BETWEEN :1 AND :5) OR contains(t, :a)")
	f.Add("SET l[1] = list_append(if_not_exists(x, :list), l) ADD n :1 DELETE t :t REMOVE s")
	f.Add("n = :1 AND begins_with(s, :a)")
	item := itemOf(f, testItem)
	f.Fuzz(func(t *testing.T, text string) {
		c := testScope(t).Condition("FilterExpression", &text)
		c.Holds(item)
		_, _ = c.OnKey("KeyConditionExpression", "n", "s") // any error is fine
		testScope(t).Projection(&text).Project(item)
		if u := testScope(t).Update(&text); u != nil {
			_, _ = u.Apply(item)
		}
	})
}
