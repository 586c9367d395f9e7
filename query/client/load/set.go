package load

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/client/formats"
)

// OptionNames are those that Set takes: the command's flags, the parameters of an upload, and COPY's options have the same names and meaning.
var OptionNames = []string{"columns", "create", "dates", "decimal", "delimiter", "dry-run", "encoding", "escape", "format", "key", "max-rejects", "names", "null", "sheet",
	"skip-unknown"}

// Set sets an option by its name from text.
func (o *Options) Set(name, value string) (err error) {
	switch name {
	case "columns":
		o.Columns = strings.Split(value, ",")
	case "create":
		o.Create, err = strconv.ParseBool(value)
	case "dates":
		o.Dates, err = formats.ParseDates(value)
	case "decimal":
		if value != "." && value != "," {
			return fmt.Errorf("want . or , and not %q", value)
		}
		o.Decimal = value[0]
	case "delimiter":
		if value == `\t` || value == "tab" {
			value = "\t"
		}
		if len(value) != 1 {
			return fmt.Errorf("want one character, got %q", value)
		}
		o.Delimiter = value[0]
	case "dry-run":
		o.DryRun, err = strconv.ParseBool(value)
	case "encoding":
		o.Encoding = value
	case "escape":
		o.Escape = formats.Escape(strings.ToLower(value))
	case "format":
		o.Format = formats.Format(strings.ToLower(value))
	case "key":
		for column := range strings.SplitSeq(value, ",") {
			o.Key = append(o.Key, strings.TrimSpace(column))
		}
	case "max-rejects":
		o.MaxRejects, err = strconv.ParseInt(value, 10, 64)
	case "names":
		if value != "keep" && value != "snake" {
			return fmt.Errorf("want keep or snake and not %q", value)
		}
		o.Snake = value == "snake"
	case "null":
		o.Null = &value
	case "sheet":
		o.Sheet = value
	case "skip-unknown":
		o.SkipUnknown, err = strconv.ParseBool(value)
	default:
		return errors.New("there is no such option")
	}
	return err
}
