package attribute

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"math/rand/v2"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/fault/shortcuttest"
	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

func numberText() *rapid.Generator[string] {
	return rapid.StringMatching(`[-+]?[0-9]{1,19}(\.[0-9]{0,19})?([eE][-+]?[0-9]{1,2})?`)
}

func drawValue(t *rapid.T, depth int) Value {
	scalar := func(typeName string) Value {
		switch typeName {
		case "S":
			return jsontree.NewText(rapid.StringOf(rapid.RuneFrom([]rune("a0\\\"\x00\né𝄞"))).Draw(t, "text"))
		case "B":
			return jsontree.NewBinary(rapid.SliceOf(rapid.Byte()).Draw(t, "bytes"))
		}
		v, _ := ParseNumber(numberText().Draw(t, "number"))
		return v
	}
	typeName := rapid.SampledFrom(Types).Draw(t, "type")
	var members []jsontree.Member
	var elements []Value
	switch n := rapid.IntRange(0, 3-depth).Draw(t, "length"); typeName {
	case "BOOL":
		return []Value{jsontree.TrueNode, jsontree.FalseNode}[n%2]
	case "NULL":
		return jsontree.NullNode
	case "L":
		for range n {
			elements = append(elements, drawValue(t, depth+1))
		}
		return jsontree.NewArray(elements)
	case "M":
		for i := range n {
			members = append(members, jsontree.Member{Key: strings.Repeat(`"`, i), Value: drawValue(t, depth+1)})
		}
		return jsontree.NewObject(members)
	case "SS", "NS", "BS":
		for range n + 1 {
			elements = append(elements, scalar(typeName[:1]))
		}
		return jsontree.NewSet(elements)
	}
	return scalar(typeName)
}

func TestTypedJSONKeepsEveryValue(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		item := jsontree.NewObject([]jsontree.Member{{Key: "a", Value: drawValue(t, 0)}})
		if err := jsontree.Validate(item.Document()); err != nil {
			t.Fatal(err)
		}
		text := AppendItem(nil, item)
		if again, err := ParseItem(text); again != item || !Equal(again, item) {
			t.Fatalf("%s came back as %q, %v", text, again, err)
		}
	})
}

func TestArithmeticIsExactOrRefused(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a, b, subtract := numberText().Draw(t, "a"), numberText().Draw(t, "b"), rapid.Bool().Draw(t, "subtract")
		x, _ := new(big.Rat).SetString(a)
		y, _ := new(big.Rat).SetString(b)
		left, _ := ParseNumber(a)
		right, _ := ParseNumber(b)
		if order, _ := Compare(left, right); order != x.Cmp(y) || (left == right) != (order == 0) {
			t.Fatalf("the order is %d", order)
		}
		if subtract {
			y.Neg(y)
		}
		want := x.Add(x, y)
		digits := strings.Trim(strings.ReplaceAll(want.FloatString(130), ".", ""), "-0")
		sum, err := Add(left, right, subtract)
		if (err != nil) != (len(digits) > MaxDigits) {
			t.Fatalf("%d digits: %v", len(digits), err)
		}
		if err != nil {
			return
		}
		if got, _ := new(big.Rat).SetString(string(sum.AppendText(nil))); got.Cmp(want) != 0 {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
}

func TestBadValuesAreRefusedByName(t *testing.T) {
	nested := func(levels int) string { return strings.Repeat(`{"L":[`, levels) + strings.Repeat(`]}`, levels) }
	for value, want := range map[string]string{
		`{"N":"9.9e125"}`: "", `{"N":"1e-130"}`: "", `{"N":"0e999999999999"}`: "", `{"S":"a","N":null}`: "", nested(MaxDepth): "",
		`{"N":"1e126"}`: Validation, `{"N":"1e-131"}`: Validation, `{"N":"1e999999999999"}`: Validation, `{"N":" 1"}`: Validation,
		`{"N":"1.2.3"}`: Validation, `{"N":"."}`: Validation, `{"N":"1e"}`: Validation, `{"N":"` + strings.Repeat("7", 39) + `"}`: Validation,
		`{}`: Validation, `{"X":"a"}`: Validation, `{"S":"a","N":"1"}`: Validation, `{"NULL":false}`: Validation, `{"SS":[]}`: Validation,
		`{"NS":["1","1.0"]}`: Validation, `{"M":{"\u0000":{"S":""}}}`: Validation, nested(MaxDepth + 1): Validation,
		`{"N":1}`: Serialization, `{"B":"YQ"}`: Serialization, `{"BOOL":"true"}`: Serialization, `{"L":{}}`: Serialization,
		`{"L":[null]}`: Serialization, `{"SS":[1]}`: Serialization, `"a"`: Serialization, "{\"S\":\"\xff\"}": Serialization,
	} {
		_, err := ParseItem(fmt.Appendf(nil, `{"a": %s}`, value))
		if e, _ := errors.AsType[*Error](err); (err == nil) != (want == "") || err != nil && (e == nil || e.Name != want) {
			t.Errorf("%.60s: got %v, want %q", value, err, want)
		}
	}
}

func TestItemSizeIsDynamoDBs(t *testing.T) {
	item, err := ParseItem([]byte(`{"s":{"S":"é"},"b":{"B":"AP8="},"n":{"N":"-12300"},"l":{"L":[{"NULL":true}]},"x":{"SS":["a","bc"]}}`))
	if got, want := ItemSize(item), 5+2+2+4+5+3; err != nil || got != want {
		t.Errorf("got %d, %v; want %d", got, err, want)
	}
}

func FuzzParseItem(f *testing.F) {
	f.Add([]byte(`{"a":{"M":{"b\"":{"L":[{"NS":["1","2e3"]},{"B":"AP8="},{"BOOL":true}]}}}}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		if item, err := ParseItem(text); err == nil && jsontree.Validate(item.Document()) != nil {
			t.Errorf("%q gives a document that is not valid", text)
		}
	})
}

func TestOnlyWholeSurrogatePairsAreText(t *testing.T) {
	for text, valid := range map[string]bool{
		`\ud83d\ude00`: true, `\\ud83d`: true, `\ufffd\u00e9\n`: true,
		`\ud83d`: false, `\ude00\ud83d`: false, `\ud83dx`: false, `\ud83d\n`: false, `\\\ud83d\ude00\udc00`: false,
	} {
		if _, err := ParseItem([]byte(`{"a":{"S":"` + text + `"}}`)); (err == nil) != valid {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestEveryByteIsEscapedAtEveryPlace(t *testing.T) {
	for c := range rune(256) {
		for at := range 18 {
			s := strings.Repeat("e", 18)
			s = s[:at] + string(c) + s[at:]
			if got, want := appendQuoted([]byte("["), s), jsontree.AppendQuoted([]byte("["), s); string(got) != string(want) {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
	}
}

func TestParseGetAgreesWithEncodingJSON(t *testing.T) {
	const key = `"Key": {"p": {"N": "1.0"}}`
	for request, usual := range map[string]bool{
		`{"TableName": "a\u0062c", ` + key + `}`: true, ` {` + key + `, "ConsistentRead": true} `: true, `{"ConsistentRead":false}`: true,
		`{` + key + `, "ProjectionExpression": "a"}`: false, `{"Key": null}`: false, `{"ConsistentRead": 1}`: false,
		`{"TableName": 1}`: false, `{"Key": {"p": {}}}`: false, `{` + key: false, `null`: false, `[]`: false, ``: false,
	} {
		var got, want struct {
			TableName      string
			Key            Item
			ConsistentRead bool
		}
		var ok bool
		got.TableName, got.Key.Value, got.ConsistentRead, ok = ParseGet([]byte(request))
		if ok != usual || ok && (json.Unmarshal([]byte(request), &want) != nil || got != want) {
			t.Errorf("%s: got %v, %v, want %v", request, got, ok, want)
		}
	}
}

func TestUsualGetItemsAreDecodedAsOthersAre(t *testing.T) {
	members := []string{
		`"TableName": "a"`, `"TableName":"\u0062"`, `"tablename": "c"`, `"TableName": null`, `"TableName": "\ud800"`,
		`"Key": {"p": {"N": "1.0"}}`, `"Key":{"q":{"S":"}"}}`, `"Key": {}`, `"Key": null`, `"Key": {"p": {}}`,
		`"ConsistentRead": true`, `"ConsistentRead":false`, `"ConsistentRead": null`,
	}
	shortcuttest.Compare(t, fault.UsualGetItem, 2000, func(random *rand.Rand) string {
		list := make([]string, random.IntN(4))
		for i := range list {
			list[i] = shortcuttest.Pick(random, members...)
		}
		request := []byte("{" + strings.Join(list, shortcuttest.Pick(random, ",", " ,\n\t")) + "}")
		var usual, other struct {
			TableName      string
			Key            Item
			ConsistentRead bool
		}
		var ok bool
		if usual.TableName, usual.Key.Value, usual.ConsistentRead, ok = ParseGet(request); ok {
			return fmt.Sprintf("%s: %#v, %v", request, usual, nil)
		}
		err := json.Unmarshal(request, &other)
		return fmt.Sprintf("%s: %#v, %v", request, other, err)
	})
}

func TestPlainStringsAreReadAndWrittenAsOthersAre(t *testing.T) {
	shortcuttest.Compare(t, fault.PlainStrings, 2000, func(random *rand.Rand) string {
		text := shortcuttest.Text(random, 5, "a", "abcdefg", "é", "\x7f", "\u2028", `\"`, `\\`, `\n`, `\u001f`, "/")
		p := parser{`"` + text + `"}`}
		s, err := p.text("S")
		return fmt.Sprintf("%q: %q %q %v %q", text, s, p.rest, err, appendQuoted(nil, s))
	})
}
