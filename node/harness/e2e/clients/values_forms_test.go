package clients

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cockroachdb/apd/v3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/nodedb/nodedb/vnodes/types"
)

// This file compares the values of values_table_test.go, and converts them to and from the forms of the protocols.

func normalFloat(bits int) func(string) (string, error) {
	return func(s string) (string, error) {
		f, err := strconv.ParseFloat(s, bits)
		return strconv.FormatFloat(f, 'g', -1, bits), err
	}
}

// normalDecimal keeps the scale.
func normalDecimal(s string) (string, error) {
	d, _, err := apd.NewFromString(s)
	if err != nil {
		return "", err
	}
	return d.Text('f'), nil
}

func normalBoolean(s string) (string, error) {
	b, err := strconv.ParseBool(s)
	return fmt.Sprint(b), err
}

func normalInet(s string) (string, error) {
	address, err := netip.ParseAddr(s)
	return address.String(), err
}

func normalJSON(s string) (string, error) {
	var document any
	if err := json.Unmarshal([]byte(s), &document); err != nil {
		return "", err
	}
	sorted, err := json.Marshal(document)
	return string(sorted), err
}

func normalMoment(s string) (string, error) {
	for _, layout := range []string{time.DateOnly, time.TimeOnly, time.DateTime, time.DateTime + "Z07", time.DateTime + "Z07:00"} {
		if moment, err := time.Parse(layout, strings.Replace(s, "T", " ", 1)); err == nil {
			return moment.UTC().String(), nil
		}
	}
	return "", fmt.Errorf("not a date or a time")
}

func normalInterval(s string) (string, error) {
	var interval pgtype.Interval
	err := interval.Scan(s)
	return fmt.Sprint(interval), err
}

// describe returns the same text for values that are the same, however a driver spells or orders them.
func (t *valueType) describe(value any) string {
	switch v := value.(type) {
	case nil:
		return "null"
	case string:
		if t.normal == nil {
			return strconv.Quote(v)
		}
		if normal, err := t.normal(v); err == nil {
			return normal
		}
	case []any:
		if len(t.Of) == 0 {
			break
		}
		parts := make([]string, len(v))
		for i, element := range v {
			parts[i] = t.child(i).describe(element)
		}
		if t.Kind == "set" || t.Kind == "map" {
			slices.Sort(parts)
		}
		return "[" + strings.Join(parts, ", ") + "]"
	}
	return fmt.Sprintf("malformed: %q", value)
}

// difference returns "" if a value that was read is the one that was written.
func (c valueColumn) difference(read, written any) string {
	if c.Type.Kind == "list" && !strings.HasPrefix(c.Declared, "frozen") && reflect.DeepEqual(written, []any{}) {
		written = nil // CQL stores only the elements of such a list
	}
	if reflect.DeepEqual(read, written) {
		return ""
	}
	got, want := c.Type.describe(read), c.Type.describe(written)
	if got == want {
		return ""
	}
	same := 0
	for same < min(len(got), len(want)) && got[same] == want[same] {
		same++
	}
	from := max(0, same-30)
	return fmt.Sprintf("%s, from byte %d: read %.100s, wrote %.100s", c.Name, from, got[from:], want[from:])
}

// cqlLiteral returns a value as a part of a statement.
func (t *valueType) cqlLiteral(value any) string {
	if value == nil {
		return "null"
	}
	if elements, ok := value.([]any); ok {
		parts := make([]string, len(elements))
		for i, element := range elements {
			if pair, _ := element.([]any); t.Kind == "map" {
				parts[i] = t.Of[0].cqlLiteral(pair[0]) + ": " + t.Of[1].cqlLiteral(pair[1])
			} else {
				parts[i] = t.child(i).cqlLiteral(element)
			}
		}
		for i, field := range t.Fields {
			parts[i] = field + ": " + parts[i]
		}
		brackets := map[string]string{"list": "[]", "vector": "[]", "tuple": "()", "set": "{}", "map": "{}", "udt": "{}"}[t.Kind]
		return brackets[:1] + strings.Join(parts, ", ") + brackets[1:]
	}
	s := value.(string)
	switch t.Kind {
	case "text", "ascii", "inet":
		return "'" + strings.ReplaceAll(s, "'", "''") + "'"
	case "blob":
		return "0x" + s
	case "date":
		days, _ := strconv.Atoi(s)
		return fmt.Sprint(days + 1<<31)
	case "duration":
		numbers := strings.Fields(strings.ReplaceAll(s, "-", ""))
		return fmt.Sprintf("%s%smo%sd%sns", s[:strings.Index(s, numbers[0])], numbers[0], numbers[1], numbers[2])
	}
	return s
}

// fromCQL decodes a value of CQL's protocol.
func fromCQL(t *types.Type, b []byte) any {
	switch {
	case b == nil:
		return nil
	case t.Validate(b) != nil:
		return fmt.Errorf("%x", b)
	case len(t.Elems) > 0:
		values := []any{}
		for it := t.Elements(b); it.Next(); {
			values = append(values, fromCQL(it.Type(), it.Value()))
		}
		if t.Kind != types.Map {
			return values
		}
		pairs := []any{}
		for pair := range slices.Chunk(values, 2) {
			pairs = append(pairs, pair)
		}
		return pairs
	}
	switch t.Kind {
	case types.Varchar, types.Ascii:
		return string(b)
	case types.Blob:
		return hex.EncodeToString(b)
	case types.Date:
		return fmt.Sprint(int64(uint32(types.Int32(b))) - 1<<31)
	case types.Time, types.Timestamp:
		return fmt.Sprint(types.Int64(b))
	case types.Duration:
		d, _ := types.DecodeDuration(b) // it is valid
		return fmt.Sprint(d.Months, d.Days, d.Nanos)
	default:
		return string(t.AppendText(nil, b))
	}
}

// fromPostgres decodes a value in PostgreSQL's text format.
func (t *valueType) fromPostgres(b []byte) any {
	switch {
	case b == nil:
		return nil
	case t.Kind == "bytea":
		return strings.TrimPrefix(string(b), `\x`)
	case t.Kind != "array":
		return string(b)
	}
	var elements []any
	if err := pgtype.NewMap().Scan(pgtype.TextArrayOID, pgtype.TextFormatCode, b, &elements); err != nil {
		return err
	}
	return elements
}

var (
	escapeElement = strings.NewReplacer(`\`, `\\`, `"`, `\"`)
	escapeField   = strings.NewReplacer(`\`, `\\`, "\t", `\t`, "\n", `\n`, "\r", `\r`)
)

// copyField returns a value in the text format of COPY.
func (t *valueType) copyField(value any) string {
	switch v := value.(type) {
	case string:
		if t.Kind == "bytea" {
			return `\\x` + v
		}
		return escapeField.Replace(v)
	case []any:
		parts := slices.Repeat([]string{"NULL"}, len(v))
		for i, element := range v {
			if element != nil {
				parts[i] = `"` + escapeElement.Replace(element.(string)) + `"`
			}
		}
		return escapeField.Replace("{" + strings.Join(parts, ",") + "}")
	}
	return `\N`
}
